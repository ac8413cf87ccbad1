# One server with streams on a volume of its own.
#
#   kubectl apply -f config/manifests/single.yaml
#
# Everybody in the Kubernetes cluster who reaches nats:4222 may do everything: add an
# authorization block to nats.conf, or use the chart, which makes users and their passwords.
apiVersion: v1
kind: ConfigMap
metadata: { name: nats }
data:
  nats.conf: |
    server_name: $POD_NAME
    port: 4222
    http_port: 8222
    pid_file: "/var/run/nats/nats.pid"
    lame_duck_grace_period: "10s"
    lame_duck_duration: "30s"
    jetstream {
      store_dir: "/data"
      max_memory_store: 0
      max_file_store: 20Gi
    }
---
apiVersion: v1
kind: Service
metadata: { name: nats }
spec:
  clusterIP: None
  selector: { app: nats }
  ports:
  - { name: client, port: 4222 }
  - { name: monitoring, port: 8222 }
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: nats }
spec:
  serviceName: nats
  replicas: 1
  selector: { matchLabels: { app: nats } }
  template:
    metadata: { labels: { app: nats } }
    spec:
      terminationGracePeriodSeconds: 60
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        seccompProfile: { type: RuntimeDefault }
      containers:
      - name: nats
        image: gust:0.1.0
        args: ["--config", "/etc/nats/nats.conf"]
        env:
        - { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
        ports:
        - { name: client, containerPort: 4222 }
        - { name: monitoring, containerPort: 8222 }
        resources:
          requests: { cpu: "1", memory: 512Mi }
          limits: { cpu: "1", memory: 512Mi }
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: { drop: [ALL] }
        lifecycle:
          preStop: { exec: { command: ["nats-server", "-sl=ldm=/var/run/nats/nats.pid"] } }
        startupProbe:
          httpGet: { path: "/healthz?js-started-only=true", port: monitoring }
          periodSeconds: 5
          failureThreshold: 180
        readinessProbe:
          httpGet: { path: "/healthz?js-server-only=true", port: monitoring }
        livenessProbe:
          httpGet: { path: "/healthz?js-enabled-only=true", port: monitoring }
          periodSeconds: 30
        volumeMounts:
        - { name: config, mountPath: /etc/nats }
        - { name: run, mountPath: /var/run/nats }
        - { name: data, mountPath: /data }
      volumes:
      - { name: config, configMap: { name: nats } }
      - { name: run, emptyDir: {} }
  volumeClaimTemplates:
  - metadata: { name: data }
    spec:
      accessModes: ["ReadWriteOnce"]
      resources: { requests: { storage: 20Gi } }
