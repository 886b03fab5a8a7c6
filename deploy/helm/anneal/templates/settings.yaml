# The settings that change while the pods run. A change of a variable would restart them.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-settings
  labels:
    {{- include "anneal.labels" . | nindent 4 }}
data:
  anneal.yaml: |
    cluster:
      expectedNodes: {{ if .Values.bootstrapped }}0{{ else }}{{ int .Values.initialReplicas }}{{ end }}
  {{- range .Values.clone.pods }}
  clone-{{ . }}: --from {{ ternary "https" "http" $.Values.tls.enabled }}://{{ $.Release.Name }}.{{ $.Release.Namespace }}:8801{{ with $.Values.clone.rate }} --rate {{ . }}{{ end }}
  {{- end }}
