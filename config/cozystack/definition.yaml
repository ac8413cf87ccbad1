# Makes Gust what Cozystack installs for a resource of kind NATS; docs/install.md has the steps.
apiVersion: source.toolkit.fluxcd.io/v1
kind: OCIRepository
metadata: { name: gust, namespace: cozy-system }
spec:
  url: oci://registry.example.com/charts/gust
  interval: 1h
  ref:
    tag: 0.1.0
---
apiVersion: source.toolkit.fluxcd.io/v1
kind: OCIRepository
metadata: { name: gust-cozystack, namespace: cozy-system }
spec:
  url: oci://registry.example.com/charts/gust-cozystack
  interval: 1h
  ref:
    tag: 0.1.0
---
apiVersion: cozystack.io/v1alpha1
kind: ApplicationDefinition
metadata: { name: nats }
spec:
  release:
    chartRef: { kind: OCIRepository, name: gust-cozystack, namespace: cozy-system }
    prefix: nats-
    labels: { sharding.fluxcd.io/key: tenants }
  # What a tenant may see.
  secrets: { include: [{ resourceNames: ["nats-{{ .name }}-credentials"] }] }
  services: { include: [{ resourceNames: ["nats-{{ .name }}"] }] }
  dashboard: { category: PaaS, singular: NATS, plural: NATS, description: NATS messaging by Gust }
  application:
    kind: NATS
    singular: nats
    plural: natses
    openAPISchema: |
      {"type": "object", "properties": {
        "replicas": {"description": "Servers. Streams need a majority, so the number is odd.", "type": "integer", "enum": [1, 3, 5], "default": 3},
        "resourcesPreset": {"description": "Size of each server.", "type": "string", "default": "nano",
          "enum": ["nano", "micro", "small", "medium", "large", "xlarge", "2xlarge"]},
        "resources": {"description": "Instead of the preset's. The most connections follow the memory.", "type": "object", "properties": {
          "cpu": {"x-kubernetes-int-or-string": true}, "memory": {"x-kubernetes-int-or-string": true}}},
        "storageClass": {"description": "Of the volumes; it cannot be changed later.", "type": "string"},
        "external": {"description": "Clients come through a load balancer.", "type": "boolean", "default": false},
        "tls": {"description": "The Secret with the certificate that clients see.", "type": "object", "properties": {
          "enabled": {"type": "boolean"}, "secretName": {"type": "string"}}},
        "users": {"description": "By name. A password that is not given is generated.", "type": "object",
          "additionalProperties": {"type": "object", "properties": {"password": {"type": "string"}}}},
        "jetstream": {"description": "Streams, and the volume of each server.", "type": "object", "properties": {
          "enabled": {"type": "boolean", "default": true},
          "size": {"type": "string", "pattern": "^[1-9][0-9]*[KMGT]i?$", "default": "10Gi"}}},
        "config": {"description": "As config.merge and config.resolver of the chart.", "type": "object", "properties": {
          "merge": {"type": "object", "x-kubernetes-preserve-unknown-fields": true},
          "resolver": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}}}
      }}
