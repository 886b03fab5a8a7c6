# Optional: lets cert-manager create and renew the secret anneal-tls for ../secure.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - authority.yaml
  - certificate.yaml
