{{- if .Values.networkPolicy.enabled }}
# Only nodes talk to the peer port. Needs a network plugin that enforces policies; without one it changes nothing.
# Egress is not restricted. If you restrict it, allow DNS, the peers and the API server, which the preStop hook asks.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name | quote }}
  labels:
    {{- include "anneal.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "anneal.labels" . | nindent 6 }}
  policyTypes:
    - Ingress
  ingress:
    - ports:
        - port: http
        {{- if .Values.redis.enabled }}
        - port: redis
        {{- end }}
        {{- if gt (int .Values.processes) 1 }}
        # Each process also has ports of its own, which are ten apart.
        - port: 8811
          endPort: {{ add 8801 (mul 10 .Values.processes) }}
        {{- end }}
    - ports:
        # The range includes the processes that are leaving after `processes` was lowered.
        - port: 9801
          endPort: 10800
      from:
        - podSelector:
            matchLabels:
              {{- include "anneal.cluster" . | nindent 14 }}
{{- end }}
