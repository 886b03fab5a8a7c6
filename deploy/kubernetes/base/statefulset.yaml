apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: anneal
  labels:
    app.kubernetes.io/name: anneal
spec:
  serviceName: anneal-peers
  # At the first start, this must match ANNEAL_CLUSTER__EXPECTED_NODES and cover ANNEAL_SEEDS. Later, change only this number.
  replicas: 5
  # No pod is ready until all know each other, so an ordered start would never finish.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  # The data outlives the pods. Delete the claims by hand to remove it.
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  selector:
    matchLabels:
      app.kubernetes.io/name: anneal
  template:
    metadata:
      labels:
        app.kubernetes.io/name: anneal
    spec:
      # Nodes find each other by DNS and need no service variables.
      enableServiceLinks: false
      serviceAccountName: anneal
      # A pod that is scaled away must hand over its rows in this time: 50 GiB take about an hour at 16 MiB/s.
      # Any other stop takes 20 seconds at most: the preStop delay plus the drain (ANNEAL_HTTP__DRAIN_MS).
      terminationGracePeriodSeconds: 7200
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          # Two replicas on one machine would fail together.
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: anneal
      topologySpreadConstraints:
        # Not required, because machines without a zone label would get no pod.
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: anneal
      containers:
        - name: anneal
          image: anneal:0.2.0
          ports:
            - name: http
              containerPort: 8801
            - name: peer
              containerPort: 9801
          env:
            - name: ANNEAL_ID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            # Kubernetes 1.35 and later copy this label from the machine to the pod; before that it is empty.
            - name: ANNEAL_ZONE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['topology.kubernetes.io/zone']
            - name: ANNEAL_HTTP
              value: 0.0.0.0:8801
            - name: ANNEAL_PEER
              value: 0.0.0.0:9801
            # The IP address of a pod changes with every start, but its name does not.
            - name: ANNEAL_NODE__ADVERTISE_HTTP
              value: $(ANNEAL_ID).anneal-peers:8801
            - name: ANNEAL_NODE__ADVERTISE_PEER
              value: $(ANNEAL_ID).anneal-peers:9801
            - name: ANNEAL_SEEDS
              value: >-
                anneal-0.anneal-peers:9801,anneal-1.anneal-peers:9801,anneal-2.anneal-peers:9801,anneal-3.anneal-peers:9801,anneal-4.anneal-peers:9801
            - name: ANNEAL_DATA
              value: /var/lib/anneal
            - name: ANNEAL_CLUSTER_NAME
              value: anneal
            - name: ANNEAL_CLUSTER_SECRET_FILE
              value: /run/secrets/anneal/cluster-secret
            # The pods found the cluster once this many have met. The number has no effect after that.
            - name: ANNEAL_CLUSTER__EXPECTED_NODES
              value: '5'
            # A pod that is added by scaling joins by itself.
            - name: ANNEAL_CLUSTER__AUTO_JOIN
              value: 'true'
            # No tokens: every client that the network policy admits may do anything.
            - name: ANNEAL_HTTP__AUTH__OPEN
              value: 'true'
            # Without tokens, a node answers only to names that no web site can own, and to these: SERVICE.NAMESPACE.
            - name: ANNEAL_HTTP__ALLOWED_HOSTS
              value: anneal.anneal,*.anneal-peers,*.anneal-peers.anneal
            - name: ANNEAL_HTTP__DRAIN_MS
              value: '15000'
          # No CPU limit: a throttled node misses heartbeats, and its peers consider it down.
          # A node takes half of the memory limit as its budget, storage.memory. The page cache gets the rest.
          resources:
            requests:
              cpu: 500m
              memory: 2Gi
            limits:
              memory: 2Gi
          # Allows four hours to open the database. Salvaging a damaged one takes about a minute per GB,
          # and starts over if the pod is killed.
          startupProbe:
            httpGet:
              path: /livez
              port: http
            periodSeconds: 2
            failureThreshold: 7200
            terminationGracePeriodSeconds: 60
          livenessProbe:
            httpGet:
              path: /livez
              port: http
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
            # A node that hangs must not get the long grace period of the pod.
            terminationGracePeriodSeconds: 60
          readinessProbe:
            httpGet:
              path: /readyz
              port: http
            periodSeconds: 5
            timeoutSeconds: 3
            failureThreshold: 2
          lifecycle:
            # Leave the cluster if this pod is scaled away, with the output in the container's log.
            # Then keep serving until proxies have removed this pod from their endpoints.
            preStop:
              exec:
                command:
                  - sh
                  - -c
                  - >-
                    node /etc/anneal/hooks/pre-stop.ts /var/run/secrets/kubernetes.io/serviceaccount >/proc/1/fd/2 2>&1;
                    status=$?; sleep 5; exit $status
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop:
                - ALL
          volumeMounts:
            - name: data
              mountPath: /var/lib/anneal
            - name: cluster-secret
              mountPath: /run/secrets/anneal
              readOnly: true
            - name: hooks
              mountPath: /etc/anneal/hooks
              readOnly: true
      volumes:
        - name: hooks
          configMap:
            name: anneal-hooks
        - name: cluster-secret
          secret:
            secretName: anneal-cluster
            defaultMode: 0440
  volumeClaimTemplates:
    - metadata:
        name: data
        labels:
          app.kubernetes.io/name: anneal
      spec:
        accessModes:
          - ReadWriteOnce
        resources:
          requests:
            storage: 10Gi
