{{- if .Values.networkPolicy.enabled }}
{{- $clients := .Values.networkPolicy.clients }}
{{- $isRestricted := or $clients (not .Values.auth.enabled) }}
{{- $liveRules := lookup "networking.k8s.io/v1" "NetworkPolicy" .Release.Namespace .Release.Name | dig "spec" "ingress" list }}
{{- if and $isRestricted (kindIs "invalid" $clients) $liveRules (not (hasKey (first $liveRules) "from")) }}
{{- fail "without tokens, the network policy admits only the pods of this namespace, so this upgrade could cut off clients; list the others in networkPolicy.clients, or set it to [] if there are none" }}
{{- end }}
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
      {{- if $isRestricted }}
      from:
        # The pods of this namespace, which include the nodes.
        - podSelector: {}
        {{- with $clients }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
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
