# Clients connect to nats-orders:4222; their passwords are in the Secret nats-orders-credentials.
apiVersion: apps.cozystack.io/v1alpha1
kind: NATS
metadata: { name: orders }
spec:
  replicas: 3
  resourcesPreset: small
  jetstream: { enabled: true, size: 20Gi }
  users:
    shop: {}
    audit: { password: change-me }
