# Evict one pod at a time. With three replicas, a second eviction could leave some keys without a quorum.
# The budget fits any number of pods. It does not apply to scaling, where the preStop hook protects the data.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name | quote }}
  labels:
    {{- include "anneal.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  # A pod that is not ready must not block the drain of its machine.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- include "anneal.labels" . | nindent 6 }}
