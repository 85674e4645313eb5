# Resources are called RELEASE-holdfast, or RELEASE if that contains "holdfast". This value replaces "holdfast".
nameOverride: ""
# Replaces the whole name of the resources.
fullnameOverride: ""
# Labels for all resources and pods. The label `app` selects the servers and is reserved.
commonLabels: {}

image:
  repository: registry.example/holdfast
  # Default: the chart's version.
  tag: ""
  # Pins the image, as in sha256:0123….
  digest: ""
  # Always, IfNotPresent or Never. Default: Kubernetes decides.
  pullPolicy: ""
  # The names of secrets.
  pullSecrets: []

replicas: 3

# postgres, redlock or embedded. The embedded store allows one replica. A running release cannot change its store.
store: postgres

# An existing secret with the key `tokens`, and with `postgres-url` or `redis-nodes` unless database.urlSecret is set.
# It is mounted at /secrets.
secretName: holdfast

# The key in secretName that has the permissions file. Without one, every token may take any lock, read all results,
# revoke and administer, and the chart renders only if you accept that.
# Example: `settings: { HOLDFAST_WITHOUT_PERMISSIONS: true }`
permissionsKey: ""

# An existing secret with `tls.crt` and `tls.key`, as cert-manager makes it. The certificate needs the three names in
# docs/operations/kubernetes.md#install. Default: secretName.
# Example: `tlsSecretName: holdfast-tls`
tlsSecretName: ""

database:
  # An existing secret with the PostgreSQL URL or the list of Redis nodes or Sentinels.
  # Default: the key `postgres-url`, `redis-nodes` or `redis-sentinels` in secretName.
  urlSecret: { name: "", key: "" }
  # An existing secret with the CA that verifies the database. For PostgreSQL, sslmode then defaults to verify-full.
  # If the certificate does not name the host, as on Cloud SQL by IP address, add `PGSSLMODE: verify-ca` to settings.
  # That mode needs this secret, and is safe only if its CA signs certificates for nobody else. See
  # docs/operations/postgres.md#verifying-the-database.
  caSecret: { name: "", key: ca.crt }
  # Sets --postgres-lossless-failover, which shortens the pause after a failover from about a minute to a few seconds.
  # Turn it on only if the standby that is promoted always has every confirmed commit, and the old primary commits
  # nothing afterwards. See docs/operations/postgres-failover.md#a-short-pause.
  # Example: `database: { losslessFailover: true }`
  losslessFailover: false
  # With store=redlock, uses a Redis primary that Sentinels fail over. secretName then needs the keys
  # `redis-sentinel-group` and, unless urlSecret has the list, `redis-sentinels`. See docs/operations/redis-sentinel.md.
  sentinel: false

# Further server settings, by their environment variables. A `HOLDFAST_*` name that the server does not know is refused.
# See docs/reference/server.md#configuration.
# Example: `settings: { HOLDFAST_LONG_HELD: 10m }`
settings:
  HOLDFAST_MAX_CONNECTION_AGE: 30m

# Further variables, in the syntax of a pod, which allows `valueFrom`. To take the database password from another
# secret, set `PGPASSWORD` here. The server refuses a mounted `passfile`, because its group can read that file.
extraEnv: []
# Further volumes, in the syntax of a pod.
extraVolumes: []
extraVolumeMounts: []

# Further init containers, in the syntax of a pod. See docs/operations/kubernetes.md#a-database-proxy.
initContainers: []
# Further containers. They stop during the drain, so make a database proxy an init container instead.
extraContainers: []

# Further objects, such as a NetworkPolicy or an HTTPRoute. Their text is a template, as in `'{{ .Release.Name }}'`.
extraObjects: []

# Listen on IPv6 as well as IPv4. An IPv6-only cluster needs this.
# Example: `ipv6: true`
ipv6: false

# How long a stopping server waits for its clients to move. The default grows to 30 s while many move, and any other
# value is a fixed limit. Keep it far below your shortest TTL. The pod's grace period is 10 s longer, and at least 40 s.
drainSeconds: 2

# No CPU limit: throttling would delay extensions.
resources:
  requests: { cpu: 250m, memory: 384Mi }

# The volume of the embedded store. These values cannot change after installation: resize the claim itself instead.
volume:
  size: 1Gi
  storageClassName: ""

service:
  # ClusterIP, NodePort or LoadBalancer.
  type: ClusterIP
  # The address ranges that may use a LoadBalancer. Default: all.
  loadBalancerSourceRanges: []
  annotations: {}

# An Ingress for the web console and the HTTP API. The controller must use HTTPS to reach the servers. The chart tells
# ingress-nginx so, which is retired; other controllers need their own annotation. For a Gateway, use extraObjects.
# Example: `ingress: { enabled: true, hosts: [locks.example.com], tlsSecretName: console-tls }`
ingress:
  enabled: false
  className: ""
  hosts: []
  # The certificate for these hosts. Default: the controller's.
  tlsSecretName: ""
  annotations: {}

# The server does not use the Kubernetes API, so no token is mounted.
serviceAccount:
  create: false
  # Default: the resources' name with `create`, otherwise the namespace's default account.
  name: ""
  annotations: {}

# A PodMonitor and the alerts, for the Prometheus Operator. `helm test` also uses caKey and serverName.
monitoring:
  # true, false, or auto: if the cluster has the operator's resource definitions.
  enabled: auto
  # The labels by which your Prometheus selects monitors and rules.
  labels: {}
  # The key in secretName that has an access token, without a newline. Every identity may read the metrics.
  tokenKey: metrics-token
  # The key in the TLS secret that has the CA certificate. Empty for a public authority.
  caKey: ca.crt
  # A name in the servers' certificate. Default: `SERVICE.NAMESPACE.svc`.
  serverName: ""
  # Under mutual TLS, an existing secret with Prometheus's client certificate in `tls.crt` and `tls.key`.
  clientTlsSecretName: ""
  # Goes before the path of the runbook in each alert. A released chart has the address of its manual here.
  manualUrl: ""
  # Up to 50 families of locks that get their own metrics, as in `[default/orders/*, default/billing]`. Sets
  # --metric-groups, also without the operator. Each family also gets its own alert.
  metricGroups: []

# Leaves out podSecurityContext.fsGroup, because OpenShift assigns that group itself.
# Example: `openshift: true`
openshift: false

# The server reads its secrets through fsGroup.
podSecurityContext:
  runAsNonRoot: true
  fsGroup: 1000
  seccompProfile: { type: RuntimeDefault }

podLabels: {}
podAnnotations: {}
priorityClassName: ""
nodeSelector: {}
tolerations: []
affinity: {}
# A constraint without a labelSelector selects the servers. Default: spread over zones and nodes where possible.
topologySpreadConstraints: []
