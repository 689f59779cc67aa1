# docs/operations/kubernetes.md explains how to install and run this chart.
# Required: image.repository, bucket, and either tls.secret or insecure.

# No image is published. Build the Dockerfile and push it to your registry.
image:
  repository: ""
  tag: "" # default: the chart's appVersion. To pin a digest, write TAG@sha256:DIGEST
  pullPolicy: IfNotPresent
imagePullSecrets: []

# s3://NAME?region=REGION, gs://NAME or azblob://NAME?storage_account=ACCOUNT.
# The URL is stored in a ConfigMap, so it must hold no secret.
bucket: ""

# The setting require_existing: refuse a bucket that holds no deployment. null: false for
# "helm install" and true for "helm upgrade", unless replicas has been 0 since the installation.
# Set it to true yourself if a tool applies the output of "helm template". Set it to false for
# an image that does not know the setting.
requireExisting: null

# Run one stateless node, which keeps everything in the bucket, in place of a cluster.
# "helm upgrade" cannot change this.
stateless: false

# null: 3 for a cluster, and 1 for a stateless node. 0 stops a stateless node.
# A cluster needs an odd number, at least 3. Remove nodes from it before you lower the number.
replicas: null

tls:
  # Name of the Secret with ca.crt, tls.crt and tls.key. It turns on TLS and tokens.
  secret: ""
  # Use POD.crt and POD.key of that Secret, for example wpd-0.crt, instead of tls.crt and tls.key.
  perNode: false
  # Name of the Secret with gossip.key and root.token. Default: the same Secret.
  # A stateless node needs no gossip.key.
  keysSecret: ""
  # accept and prefer are steps in the move of a running cluster to TLS. They need insecure.
  mode: require

# Run without required TLS. Anyone who can reach a pod can then read, write and delete everything.
insecure: false

# Serve Kafka clients at port 9092. They must be able to reach each pod by its DNS name.
kafka:
  enabled: false
  # A second listener, for clients outside Kubernetes. Each pod gets a Service of its own.
  external:
    # Turns it on. Clients are told POD.DOMAIN:PORT, for example wpd-0.kafka.example.com:9094.
    domain: ""
    port: 9094
    type: LoadBalancer # or ClusterIP, behind a gateway that passes TLS through
    annotations: {}
    sourceRanges: [] # the networks that a load balancer admits

# Encrypted logs; see docs/operations/encryption.md. "config: {encrypt_new_logs: true}" encrypts all new ones.
encryption:
  # A bucket, or a prefix, outside the bucket above. The URL must hold no secret.
  keyStore: ""
  # Either the name of a Secret with master.key, or the URL of a key in a key service.
  masterKeySecret: ""
  masterKeyURL: ""

# Further settings from docs/reference/configuration.md, for example "cache: 512MiB". The chart itself
# sets the node's name, directories, addresses, TLS files and how it joins, and refuses those keys.
config:
  log_format: json
  # Choose between latency and cost: dollars a month for each node's requests to the bucket.
  # Without a budget, a steady trickle of appends costs each node hundreds of dollars a month.
  # "wpd doctor --bucket URL" ends with the latency and the cost of 0 (no limit), 200 and 50.
  # request_budget: 50
  # Accept the JWTs of your identity provider; see docs/operations/tokens.md#oidc.
  # oidc_issuer: https://login.example.com/realms/shop
  # oidc_audience: wpd

# The setting close_timeout. The pod's grace period is 15 seconds longer.
closeTimeoutSeconds: 30

# Further variables, as in a container. For example, static credentials for the bucket:
#   envFrom: [{secretRef: {name: bucket-credentials}}]
env: []
envFrom: []

# Workload identity uses the annotations of the service account, and on Azure a pod label.
serviceAccount:
  create: true
  name: "" # default: the name of the StatefulSet or Deployment
  annotations: {}
podLabels: {}
podAnnotations: {}

# The volumes of a cluster's nodes. Kubernetes does not allow changing them after the installation.
persistence:
  data: # the metadata, and up to 1 GiB during a compaction
    size: 4Gi
    storageClass: "" # default: the cluster's default class
  journal: # best on a disk with fast syncs
    size: 4Gi
    storageClass: ""

# The chart refuses a memory limit below buffer + cache + prefetch_total + 160 MiB,
# plus a second buffer of at most 256 MiB for journal logs. That minimum is 512Mi by default,
# and 1Gi is recommended with journal logs. If you lower a limit, lower the request too.
resources:
  requests:
    cpu: "1"
    memory: 1Gi
  limits:
    memory: 1Gi

# required: a pod stays pending rather than break the rule. preferred: the scheduler tries.
# These rules do not apply to a stateless node.
spread:
  machines: required # one pod on each machine
  zones: preferred # equally many pods in each zone
nodeSelector: {}
tolerations: []
priorityClassName: ""

# On OpenShift, set the three ids to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault

# For example the certificate of a private S3 server's authority, or a disk cache.
extraVolumes: []
extraVolumeMounts: []

# For the Prometheus Operator.
serviceMonitor:
  enabled: false
  interval: 30s
  labels: {} # those that your Prometheus selects
  # Name of a Secret whose key "token" has the permission metrics. Required with TLS.
  tokenSecret: ""

clusterDomain: cluster.local
# Default: the release's name if it contains "wpd", and otherwise RELEASE-wpd.
fullnameOverride: ""
