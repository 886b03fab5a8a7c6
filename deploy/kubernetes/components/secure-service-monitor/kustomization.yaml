# Optional: ../service-monitor for nodes with ../secure. Needs a read token in the key token of the secret anneal-prometheus.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
  - ../service-monitor
patches:
  - target:
      kind: ServiceMonitor
      name: anneal
    patch: |
      - op: add
        path: /spec/endpoints/0/scheme
        value: https
      - op: add
        path: /spec/endpoints/0/tlsConfig
        value:
          # Prometheus connects to the address of a pod, which the certificate cannot name.
          serverName: anneal
          ca:
            secret: { name: anneal-tls, key: ca.crt }
      - op: add
        path: /spec/endpoints/0/authorization
        value:
          credentials: { name: anneal-prometheus, key: token }
