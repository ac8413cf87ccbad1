# The chart of the NATS project with Gust's image:
#
#   helm upgrade --install nats nats/nats -f config/chart/official-values.yaml
container:
  image:
    repository: gust
    tag: 0.1.0
  merge:
    # Plain /healthz also fails for a full disk or a damaged stream, which no restart mends.
    startupProbe: { httpGet: { path: "/healthz?js-started-only=true" } }
podTemplate:
  merge:
    # The image does not run as root: the volume has to belong to its group.
    spec: { securityContext: { fsGroup: 10001 } }
