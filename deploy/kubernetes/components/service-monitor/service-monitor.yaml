apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: anneal
  labels:
    app.kubernetes.io/name: anneal
spec:
  # Select only the client service. The peer service would add each pod a second time.
  selector:
    matchLabels:
      app.kubernetes.io/name: anneal
      app.kubernetes.io/component: client
  endpoints:
    - port: http
      path: /metrics
      interval: 15s
