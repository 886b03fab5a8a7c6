# Like ../example, with TLS and tokens. Copy this folder for your own settings.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: anneal
resources:
  - ../base
components:
  - ../components/secure
  # Remove this line if you create the secret anneal-tls yourself.
  - ../components/cert-manager
  # With the Prometheus operator:
  # - ../components/secure-service-monitor
# To scale a running cluster, set the number here. `kubectl apply` would undo a `kubectl scale`.
replicas:
  - name: anneal
    count: 5
images:
  - name: anneal
    newName: registry.example.com/anneal
    newTag: 0.2.0
patches:
  - target:
      kind: StatefulSet
      name: anneal
    patch: |
      - op: replace
        path: /spec/volumeClaimTemplates/0/spec/resources/requests/storage
        value: 50Gi
