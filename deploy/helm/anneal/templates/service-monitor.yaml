{{- if .Values.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ .Release.Name | quote }}
  labels:
    {{- include "anneal.labels" . | nindent 4 }}
    {{- with .Values.serviceMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  # Select only the client service. The peer service would add each pod a second time.
  selector:
    matchLabels:
      {{- include "anneal.labels" . | nindent 6 }}
      app.kubernetes.io/component: client
  endpoints:
    - port: http
      path: /metrics
      interval: 15s
      {{- if .Values.tls.enabled }}
      scheme: https
      tlsConfig:
        # Prometheus connects to the address of a pod, which the certificate cannot name.
        serverName: {{ .Release.Name | quote }}
        ca:
          secret: { name: {{ include "anneal.tlsSecret" . }}, key: ca.crt }
      {{- end }}
      {{- if .Values.auth.enabled }}
      authorization:
        credentials: { name: {{ .Values.serviceMonitor.tokenSecretName }}, key: token }
      {{- end }}
{{- end }}
