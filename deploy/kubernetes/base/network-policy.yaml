# Only nodes talk to the peer port. Needs a network plugin that enforces policies; without one it changes nothing.
# Egress is not restricted. If you restrict it, allow DNS, the peers and the API server, which the preStop hook asks.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: anneal
  labels:
    app.kubernetes.io/name: anneal
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: anneal
  policyTypes:
    - Ingress
  ingress:
    - ports:
        - port: http
    - ports:
        - port: peer
      from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: anneal
