# Gives each pod a DNS name, such as anneal-0.anneal-peers. Nodes must find each other before they are ready,
# so the names are published from the start.
apiVersion: v1
kind: Service
metadata:
  name: anneal-peers
  labels:
    app.kubernetes.io/name: anneal
    app.kubernetes.io/component: peers
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: anneal
  ports:
    - name: peer
      port: 9801
      targetPort: peer
---
# The service for applications. Any ready node serves any request.
apiVersion: v1
kind: Service
metadata:
  name: anneal
  labels:
    app.kubernetes.io/name: anneal
    app.kubernetes.io/component: client
spec:
  selector:
    app.kubernetes.io/name: anneal
  ports:
    - name: http
      port: 8801
      targetPort: http
