# The `spec` of a resource of kind NATS; ../definition.yaml describes the fields.
replicas: 3
resourcesPreset: nano
resources: {}
storageClass: ""
external: false
tls: { secretName: "" }
users: {}
jetstream: { enabled: true, size: 10Gi }
config: { merge: {}, resolver: {} }
