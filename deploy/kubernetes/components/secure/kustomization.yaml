# TLS and tokens. Needs the secret anneal-tls with tls.crt, tls.key and ca.crt, as ../cert-manager creates it,
# and the key root-token in the secret anneal-cluster.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - path: statefulset.yaml
