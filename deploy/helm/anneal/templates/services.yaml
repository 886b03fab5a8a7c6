# Gives each pod a DNS name, such as anneal-0.anneal-peers. Nodes must find each other before they are ready,
# so the names are published from the start.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-peers
  labels:
    {{- include "anneal.labels" . | nindent 4 }}
    app.kubernetes.io/component: peers
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "anneal.labels" . | nindent 4 }}
  ports:
    - name: peer
      port: 9801
      targetPort: peer
---
# The service for applications. Any ready node serves any request.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name | quote }}
  labels:
    {{- include "anneal.labels" . | nindent 4 }}
    app.kubernetes.io/component: client
spec:
  selector:
    {{- include "anneal.labels" . | nindent 4 }}
  ports:
    - name: http
      port: 8801
      targetPort: http
    {{- if .Values.redis.enabled }}
    - name: redis
      port: 6379
      targetPort: redis
    {{- end }}
