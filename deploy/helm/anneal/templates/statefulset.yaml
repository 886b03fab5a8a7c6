{{- if and .Release.IsInstall (lt (int .Values.replicas) (int .Values.initialReplicas)) }}
{{- fail "replicas is less than initialReplicas, so the cluster would never bootstrap; set both to the same number" }}
{{- end }}
{{- if not (kindIs "bool" .Values.auth.enabled) }}
{{- fail "set auth.enabled: true requires tokens, and false lets every client that reaches the cluster read, write and administer" }}
{{- end }}
{{- $env := .Values.env }}
{{- $allowsPlain := ternary $env.ANNEAL_HTTP__TLS__ALLOW_PLAIN $env.ANNEAL_TLS__ALLOW_PLAIN (hasKey $env "ANNEAL_HTTP__TLS__ALLOW_PLAIN") | toString | lower | eq "true" }}
{{- if and .Values.auth.enabled (not (or .Values.tls.enabled $env.ANNEAL_TLS__CERT $env.ANNEAL_HTTP__TLS__CERT $allowsPlain)) }}
{{- fail "without TLS, the tokens would cross the network as plain text; set tls.enabled, or accept the risk with ANNEAL_HTTP__TLS__ALLOW_PLAIN: true under env" }}
{{- end }}
{{- /* The probes need neither a token nor a client certificate, and the kubelet does not verify the node's. */}}
{{- $scheme := ternary "HTTPS" "HTTP" .Values.tls.enabled }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name | quote }}
  labels:
    {{- include "anneal.labels" . | nindent 4 }}
spec:
  serviceName: {{ .Release.Name }}-peers
  replicas: {{ .Values.replicas }}
  # No pod is ready until all know each other, so an ordered start would never finish.
  # With this policy, a rolling update deletes a pod even if another one is down. The preStop hook then keeps the quorum.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  # The data outlives the pods. Delete the claims by hand to remove it.
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  selector:
    matchLabels:
      {{- include "anneal.labels" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "anneal.labels" . | nindent 8 }}
      annotations:
        kubectl.kubernetes.io/default-container: anneal
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      # Nodes find each other by DNS and need no service variables.
      enableServiceLinks: false
      serviceAccountName: {{ .Release.Name | quote }}
      # Unless a pod is scaled away or the quorum needs it, it stops in about 20 seconds: the preStop delay plus the drain.
      terminationGracePeriodSeconds: {{ int .Values.terminationGracePeriodSeconds }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets:
      {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector:
      {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
      {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext:
        {{- toYaml .Values.podSecurityContext | nindent 8 }}
      {{- if .Values.onePodPerMachine }}
      affinity:
        podAntiAffinity:
          # Two replicas on one machine would fail together.
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  {{- include "anneal.cluster" . | nindent 18 }}
      {{- end }}
      topologySpreadConstraints:
        # Not required, because machines without a zone label would get no pod.
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "anneal.labels" . | nindent 14 }}
      initContainers:
        # Does nothing unless `clone.pods` names this pod and its volume has no database.
        - name: clone
          {{- include "anneal.container" . | nindent 10 }}
          command:
            - sh
            - -c
            - >-
              flags=/etc/anneal/settings/clone-$ANNEAL_ID;
              [ ! -e $flags ] || [ -e $ANNEAL_DATA/db ] ||
              exec anneal clone --config /etc/anneal/settings/anneal.yaml `cat $flags`
      containers:
        - name: anneal
          {{- include "anneal.container" . | nindent 10 }}
          args:
            - start
            - --config
            - /etc/anneal/settings/anneal.yaml
          ports:
            - name: http
              containerPort: 8801
            - name: peer
              containerPort: 9801
            {{- if .Values.redis.enabled }}
            - name: redis
              containerPort: 6379
            {{- end }}
          # Allows four hours to open the database. Salvaging a damaged one takes about a minute per GB,
          # and starts over if the pod is killed.
          startupProbe:
            httpGet:
              path: /livez
              port: http
              scheme: {{ $scheme }}
            periodSeconds: 2
            failureThreshold: 7200
            terminationGracePeriodSeconds: 60
          livenessProbe:
            httpGet:
              path: /livez
              port: http
              scheme: {{ $scheme }}
            periodSeconds: 10
            # The probe of a busy node may need several of TCP's attempts to connect.
            timeoutSeconds: 10
            failureThreshold: 6
            # A node that hangs must not get the long grace period of the pod.
            terminationGracePeriodSeconds: 60
          readinessProbe:
            httpGet:
              path: /readyz
              port: http
              scheme: {{ $scheme }}
            periodSeconds: 5
            timeoutSeconds: 3
            failureThreshold: 2
          lifecycle:
            # Leave the cluster if this pod is scaled away, or else wait until the quorum can spare it. The output goes to the container's log.
            # Then keep serving until proxies have removed this pod from their endpoints.
            preStop:
              exec:
                command:
                  - sh
                  - -c
                  - >-
                    node /etc/anneal/hooks/pre-stop.ts /var/run/secrets/kubernetes.io/serviceaccount >/proc/1/fd/2 2>&1;
                    status=$?; sleep 5; exit $status
      volumes:
        - name: hooks
          configMap:
            name: {{ .Release.Name }}-hooks
        - name: cluster-secret
          secret:
            secretName: {{ .Values.secretName }}
            defaultMode: 0440
        {{- if .Values.tls.enabled }}
        - name: tls
          secret:
            secretName: {{ include "anneal.tlsSecret" . }}
            defaultMode: 0440
        {{- end }}
        - name: settings
          configMap:
            name: {{ .Release.Name }}-settings
        {{- with .Values.volumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
        labels:
          {{- include "anneal.labels" . | nindent 10 }}
      spec:
        {{- with .Values.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        accessModes:
          - ReadWriteOnce
        resources:
          requests:
            storage: {{ .Values.storage.size }}
