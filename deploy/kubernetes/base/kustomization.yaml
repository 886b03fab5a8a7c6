# Five nodes. How to use it: docs/how-to/run-on-kubernetes.md
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - services.yaml
  - statefulset.yaml
  - pod-disruption-budget.yaml
  - network-policy.yaml
  - rbac.yaml
configMapGenerator:
  - name: anneal-hooks
    files:
      - pre-stop.ts
