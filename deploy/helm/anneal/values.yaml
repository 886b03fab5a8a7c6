# How to use the chart: docs/how-to/run-on-kubernetes.md

image:
  # Required: the repository to which you have pushed the image.
  repository: ''
  # The default is the version of the chart.
  tag: ''
  pullSecrets: []

# The number of pods. Change only this to scale, and do not use `kubectl scale`.
replicas: 3
# The first pods, which bootstrap the cluster and are its seeds. Set it to `replicas` at the installation, and then leave it.
initialReplicas: 3
# Set it once the cluster has bootstrapped, so that pods that lose their volumes cannot bootstrap a second one.
bootstrapped: false
# The processes in each pod. Give each a core and its share of the memory.
processes: 1
clusterName: anneal
# The secret with the key cluster-secret, and with root-token if `auth.enabled` is set. You create it.
secretName: anneal-cluster

auth:
  # Required: true or false. Without tokens, every client that the network policy admits may do anything.
  # Tokens need `tls.enabled`, or else ANNEAL_HTTP__TLS__ALLOW_PLAIN: true under `env`.
  enabled: null
tls:
  # To secure a running cluster, use two rolling updates. In the first, set this, and ANNEAL_TLS__ALLOW_PLAIN: true under `env`.
  # In the second, remove that variable and set `auth.enabled`.
  enabled: false
  # The secret with tls.crt, tls.key and ca.crt. The default is the name of the release, followed by -tls.
  secretName: ""
  # Lets cert-manager create and renew that secret. If you create it yourself, the certificate for the release anneal in the
  # namespace anneal needs the names localhost, anneal, anneal.anneal, anneal.anneal.svc, and anneal-N.anneal-peers for each pod.
  certManager: true
redis:
  # Serves Redis clients on port 6379.
  enabled: false

storage:
  size: 10Gi
  className: ''
clone:
  # These pods copy the files of a twin before their node starts, if their volume has no database. No pod restarts for a change.
  pods: []
  # Limits the bytes that they copy in a second, such as 50MiB.
  rate: ''
# There is no CPU limit, because a throttled node misses heartbeats, and its peers consider it down.
# A node takes half of the memory limit as its budget, storage.memory. The page cache gets the rest.
# Allow a limit of 2Gi for each 20 million keys of a node. `anneal doctor` checks that, and the limit on open files,
# which a pod inherits from the container runtime.
resources:
  requests:
    cpu: 500m
    memory: 2Gi
  limits:
    memory: 2Gi
# A pod that is scaled away must leave the cluster in this time. The default is enough for 500 GB beside clients.
# docs/how-to/size-a-cluster.md#how-long-the-large-jobs-take has the times.
# A pod that restarts waits at most this long for another one that is down. Otherwise it stops in about 20 seconds.
# Any stopping pod also writes its key filters, so allow at least 300 seconds.
terminationGracePeriodSeconds: 259200

# Two replicas on one machine would fail together. Turn this off only for a trial.
onePodPerMachine: true
# Before Kubernetes 1.35, a pod does not learn its zone. To spread the replicas over zones there, install one release per zone
# in one namespace, each with its own nodeSelector and ANNEAL_ZONE under `env`. There, also name all pods in ANNEAL_SEEDS and
# count them in ANNEAL_CLUSTER__EXPECTED_NODES, which overrides `bootstrapped`. With TLS, they need certificates from one CA,
# so create the secret of each release yourself. Each release has its own disruption budget, so drain one zone at a time.
nodeSelector: {}
tolerations: []
podAnnotations: {}

# The defaults meet the restricted Pod Security Standard. Your values are merged with them. Set a field to null to remove it.
# If your platform assigns the ids, as OpenShift does, set runAsUser, runAsGroup and fsGroup to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  # The node reads its secrets and writes its volume through this group.
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
# The security context of the container.
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop:
      - ALL

# Further settings, as variables. They replace those of the chart, such as ANNEAL_ZONE or ANNEAL_SEEDS.
env: {}
# Further volumes and their mounts, for example for backups.
volumes: []
volumeMounts: []

networkPolicy:
  # Needs a network plugin that enforces policies.
  enabled: true
  # The clients outside the namespace of the release, such as applications, Prometheus or an ingress, as `from` entries of a NetworkPolicy:
  #   - namespaceSelector: { matchLabels: { kubernetes.io/metadata.name: shop } }
  # If there are none, a cluster without tokens admits only the pods of its namespace, and a cluster with tokens admits every client.
  clients: null
serviceMonitor:
  # Needs the Prometheus operator.
  enabled: false
  labels: {}
  # With `auth.enabled`, the secret whose key `token` has a token with the role metrics.
  tokenSecretName: anneal-prometheus
prometheusRule:
  # Installs the alerts, and needs the Prometheus operator. They cover every cluster that Prometheus scrapes, so one release is enough.
  enabled: false
  labels: {}
