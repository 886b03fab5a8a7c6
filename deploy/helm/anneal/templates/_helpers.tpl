{{/* Selects the pods of all releases that form one cluster. They may reach each other, and avoid sharing a machine. */}}
{{- define "anneal.cluster" -}}
app.kubernetes.io/name: anneal
app.kubernetes.io/part-of: {{ .Values.clusterName | quote }}
{{- end }}

{{- define "anneal.labels" -}}
{{ include "anneal.cluster" . }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "anneal.tlsSecret" -}}
{{ .Values.tls.secretName | default (printf "%s-tls" .Release.Name) | quote }}
{{- end }}

{{/* The settings of a node, as a mapping of variables. */}}
{{- define "anneal.settings" -}}
{{- $name := .Release.Name }}
{{- $seeds := list }}
{{- range until (int .Values.initialReplicas) }}
{{- $seeds = append $seeds (printf "%s-%d.%s-peers:9801" $name . $name) }}
{{- end }}
ANNEAL_HTTP: 0.0.0.0:8801
ANNEAL_PEER: 0.0.0.0:9801
# The IP address of a pod changes with every start, but its name does not.
ANNEAL_NODE__ADVERTISE_HTTP: $(ANNEAL_ID).{{ $name }}-peers:8801
ANNEAL_NODE__ADVERTISE_PEER: $(ANNEAL_ID).{{ $name }}-peers:9801
ANNEAL_SEEDS: {{ join "," $seeds }}
ANNEAL_DATA: /var/lib/anneal
ANNEAL_CLUSTER_NAME: {{ .Values.clusterName | quote }}
ANNEAL_CLUSTER_SECRET_FILE: /run/secrets/anneal/cluster-secret
# A pod that is added by scaling joins by itself.
ANNEAL_CLUSTER__AUTO_JOIN: true
ANNEAL_HTTP__DRAIN_MS: 15000
{{- if gt (int .Values.processes) 1 }}
ANNEAL_NODE__PROCESSES: {{ .Values.processes }}
{{- end }}
{{- if .Values.redis.enabled }}
ANNEAL_REDIS__LISTEN: 0.0.0.0:6379
ANNEAL_REDIS__ADVERTISE: {{ $name }}.{{ .Release.Namespace }}.svc:6379
{{- end }}
{{- if .Values.auth.enabled }}
ANNEAL_HTTP__AUTH__ROOT_TOKEN_FILE: /run/secrets/anneal/root-token
ANNEAL_HTTP__AUTH__METRICS: true
# For the preStop hook and `kubectl exec`.
ANNEAL_TOKEN_FILE: /run/secrets/anneal/root-token
{{- else }}
ANNEAL_HTTP__AUTH__OPEN: true
# Without tokens, a node answers only to names that no web site can own, and to these.
ANNEAL_HTTP__ALLOWED_HOSTS: {{ $name }}.{{ .Release.Namespace }},*.{{ $name }}-peers,*.{{ $name }}-peers.{{ .Release.Namespace }}
{{- end }}
{{- if .Values.tls.enabled }}
ANNEAL_TLS__CERT: /run/secrets/anneal-tls/tls.crt
ANNEAL_TLS__KEY: /run/secrets/anneal-tls/tls.key
ANNEAL_TLS__CA: /run/secrets/anneal-tls/ca.crt
# For the preStop hook and `kubectl exec`. The node's certificate is a client certificate too.
ANNEAL_NODE: https://localhost:8801
ANNEAL_CACERT: /run/secrets/anneal-tls/ca.crt
ANNEAL_CLIENT_CERT: /run/secrets/anneal-tls/tls.crt
ANNEAL_CLIENT_KEY: /run/secrets/anneal-tls/tls.key
{{- end }}
{{- end }}

{{/* The fields that the container of the node shares with the one that clones it. */}}
{{- define "anneal.container" -}}
image: {{ required "set image.repository to the repository to which you have pushed the image" .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
env:
  - name: ANNEAL_ID
    valueFrom:
      fieldRef:
        fieldPath: metadata.name
  {{- if not (hasKey .Values.env "ANNEAL_ZONE") }}
  # Kubernetes 1.35 and later copy this label from the machine to the pod; before that it is empty.
  - name: ANNEAL_ZONE
    valueFrom:
      fieldRef:
        fieldPath: metadata.labels['topology.kubernetes.io/zone']
  {{- end }}
  {{- range $name, $value := mergeOverwrite (include "anneal.settings" . | fromYaml) .Values.env }}
  - name: {{ $name }}
    value: {{ kindIs "string" $value | ternary $value (toJson $value) | quote }}
  {{- end }}
{{- with .Values.resources }}
resources:
{{- toYaml . | nindent 2 }}
{{- end }}
securityContext:
  {{- toYaml .Values.securityContext | nindent 2 }}
volumeMounts:
  - name: data
    mountPath: /var/lib/anneal
  - name: cluster-secret
    mountPath: /run/secrets/anneal
    readOnly: true
  - name: hooks
    mountPath: /etc/anneal/hooks
    readOnly: true
  {{- if .Values.tls.enabled }}
  # Without subPath, so that a renewed certificate reaches the running node.
  - name: tls
    mountPath: /run/secrets/anneal-tls
    readOnly: true
  {{- end }}
  - name: settings
    mountPath: /etc/anneal/settings
    readOnly: true
  {{- with .Values.volumeMounts }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end }}
