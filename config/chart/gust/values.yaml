# Names and defaults are those of the chart of the NATS project where they mean the same, so
# that its commands and value files work. `merge` is laid over what the chart makes.

# Size of each server: nano, micro, small, medium, large, xlarge or 2xlarge. It sets processor,
# memory, the most connections and the room for streams in memory. container.resources replace it.
preset: small

# Who may log in, by name. Without users everybody who reaches the port may do everything.
# Passwords that are not given are generated once and kept; all are in the Secret
# `<release>-credentials`. Tools that only render charts (Argo CD) have to give them.
#
# users:
#   shop: {}
#   audit:
#     password: change-me
#     permissions: { subscribe: ["orders.>", "_INBOX.>"] }
#   ops: { account: $SYS }             # for `nats server report` and the like
#
# `account` separates users and their streams from others. Either all have one or none.
users: {}
# another name for that Secret
credentials: { name: }

global:
  image: { registry: , pullPolicy: , pullSecretNames: [] }
  # for all objects
  labels: {}

nameOverride:
# default: the name of the release
fullnameOverride:
namespaceOverride:

# Renewed certificates, here and in all tls blocks, are not loaded by themselves. When the pods
# have the new files (within a minute or two), each takes them while it runs:
# kubectl exec POD -- nats-server -sl=reload=/var/run/nats/nats.pid
#
# A bundle of authorities for all tls blocks, from a ConfigMap or a Secret.
tlsCA: { enabled: false, configMapName: , secretName: , dir: /etc/nats-ca-cert, key: ca.crt }

config:
  cluster:
    enabled: false
    port: 6222
    # 1, 3 or 5
    replicas: 3
    noAdvertise: true
    # user and password that servers show each other
    routeURLs: { user: , password: , useFQDN: false, k8sClusterDomain: cluster.local }
    tls: { enabled: false, secretName: , dir: /etc/nats-certs/cluster, cert: tls.crt, key: tls.key, merge: {} }
    merge: {}

  jetstream:
    enabled: false
    fileStore:
      # Without it `dir` is an emptyDir, for the log and the list of streams.
      enabled: true
      dir: /data
      # Kubernetes changes no volumes of an existing StatefulSet. To grow: enlarge the claims,
      # `kubectl delete statefulset NAME --cascade=orphan`, then upgrade with the new size.
      pvc: { enabled: true, size: 10Gi, storageClassName: , merge: {}, name: }
      # default: the size of the volume
      maxSize:
    memoryStore:
      enabled: false
      # less than the memory limit; default: what the preset has room for
      maxSize:
    merge: {}

  nats:
    port: 4222
    tls: { enabled: false, secretName: , dir: /etc/nats-certs/nats, cert: tls.crt, key: tls.key, merge: {} }

  websocket:
    enabled: false
    port: 8080
    tls: { enabled: false, secretName: , dir: /etc/nats-certs/websocket, cert: tls.crt, key: tls.key, merge: {} }
    ingress: { enabled: false, hosts: [], path: /, pathType: Exact, className: , tlsSecretName: , merge: {}, name: }
    merge: {}

  monitor:
    enabled: true
    port: 8222
    # with the certificate of config.nats.tls
    tls: { enabled: false }

  # Accounts of an operator, as JWTs in a directory; merge adds its `type` and the like.
  resolver:
    enabled: false
    dir: /data/resolver
    pvc: { enabled: true, size: 1Gi, storageClassName: , merge: {}, name: }
    merge: {}

  # The console, for the user `console`; its password is generated like those of `users`.
  # Without tls it is reached by `kubectl port-forward` only, with it by the Service NAME-admin.
  admin:
    enabled: false
    port: 8322
    password:
    tls: { enabled: false, secretName: , dir: /etc/nats-certs/admin, cert: tls.crt, key: tls.key, merge: {} }
    merge: {}

  leafnodes:
    enabled: false
    port: 7422
    tls: { enabled: false, secretName: , dir: /etc/nats-certs/leafnodes, cert: tls.crt, key: tls.key, merge: {} }
    merge: {}

  # needs jetstream
  mqtt:
    enabled: false
    port: 1883
    tls: { enabled: false, secretName: , dir: /etc/nats-certs/mqtt, cert: tls.crt, key: tls.key, merge: {} }
    merge: {}

  # `merge` names the other clusters in `gateways`. They have to reach each pod at an address of
  # its own; one load balancer for all is not enough.
  gateway:
    enabled: false
    port: 7222
    tls: { enabled: false, secretName: , dir: /etc/nats-certs/gateway, cert: tls.crt, key: tls.key, merge: {} }
    merge: {}

  # Not in the server yet.
  profiling: { enabled: false }

  # before the name of the pod, which is the name of the server
  serverNamePrefix: ""

  # Anything of a configuration file. Text between << and >> is written without quotes: variables
  # and sizes, as in `max_payload: << 8MB >>`.
  merge: {}

container:
  image:
    repository: gust
    # default: the version of the chart's server
    tag:
    digest:
    fullImageName:
    registry:
    pullPolicy:
  # by name, what a port has besides its number: nats: { hostPort: 4222 }
  ports: {}
  # NAME: text, or NAME: { valueFrom: … }
  env: {}
  # Instead of the preset's, also when given in `merge`. The most connections and the room for streams
  # in memory are then those of the largest preset that fits limits.memory. Without that limit
  # max_connections is the server's default. config.merge.max_connections sets it in any case.
  resources: {}
  merge: {}

service:
  enabled: true
  name:
  ports:
    nats: { enabled: true }
    websocket: { enabled: true }
    leafnodes: { enabled: true }
    mqtt: { enabled: true }
    cluster: { enabled: false }
    gateway: { enabled: false }
    monitor: { enabled: false }
  # merge: { spec: { type: LoadBalancer } }
  merge: {}

headlessService: { name: , merge: {} }
statefulSet: { name: , merge: {} }

podTemplate:
  # A changed configuration restarts the servers, one after the other. Without it, when the pods
  # have the new file (within a minute or two), each takes it while it runs:
  # kubectl exec POD -- nats-server -sl=reload=/var/run/nats/nats.pid
  configChecksumAnnotation: true
  # Servers go to different machines and zones where there are some. null takes one away.
  topologySpreadConstraints:
    kubernetes.io/hostname: { maxSkew: 1, whenUnsatisfiable: ScheduleAnyway }
    topology.kubernetes.io/zone: { maxSkew: 1, whenUnsatisfiable: ScheduleAnyway }
  merge: {}

# The server needs nothing of Kubernetes; this is for what watches over pods by their account.
serviceAccount: { enabled: false, name: , merge: {} }

podDisruptionBudget: { enabled: true, name: , merge: {} }

# Routes only between the servers; clients, and monitoring with the console, from everywhere, or from the
# NetworkPolicyPeers given here. Gateways only from those given.
networkPolicy: { enabled: false, clients: [], monitoring: [], gateways: [], merge: {} }

# The server has its metrics on the monitoring port; there is no exporter beside it. With
# config.monitor.tls Prometheus does not verify the certificate, unless `merge` has other
# spec.podMetricsEndpoints.
promExporter:
  podMonitor: { enabled: false, name: , merge: {} }
# Alerts for the Prometheus operator, and a board for Grafana's sidecar.
prometheusRule: { enabled: false, merge: {} }
dashboard: { enabled: false, labels: { grafana_dashboard: "1" } }
