# The preStop hook reads its own StatefulSet to learn whether the pod is being scaled away. It may do nothing else.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: anneal
  labels:
    app.kubernetes.io/name: anneal
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: anneal
  labels:
    app.kubernetes.io/name: anneal
rules:
  - apiGroups:
      - apps
    resources:
      - statefulsets
    resourceNames:
      - anneal
    verbs:
      - get
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: anneal
  labels:
    app.kubernetes.io/name: anneal
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: anneal
subjects:
  - kind: ServiceAccount
    name: anneal
