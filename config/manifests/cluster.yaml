# Three servers that know each other; clients may connect to any.
#
#   kubectl apply -f config/manifests/cluster.yaml
#
# A stream made with `--replicas 3` goes on when a server is gone. One with a single replica is
# reached through all of them, and waits while its server is gone.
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
    cluster {
      name: nats
      port: 6222
      # Addresses of pods are of no use to clients outside of the Kubernetes cluster.
      no_advertise: true
      # All servers, so that each has the same file: it finds itself and goes on.
      routes: [
        "nats://nats-0.nats-headless:6222"
        "nats://nats-1.nats-headless:6222"
        "nats://nats-2.nats-headless:6222"
      ]
    }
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
  selector: { app: nats }
  ports:
  - { name: client, port: 4222 }
---
apiVersion: v1
kind: Service
metadata: { name: nats-headless }
spec:
  clusterIP: None
  # Servers look for each other before they are ready.
  publishNotReadyAddresses: true
  selector: { app: nats }
  ports:
  - { name: client, port: 4222 }
  - { name: cluster, port: 6222 }
  - { name: monitoring, port: 8222 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: { name: nats }
spec:
  maxUnavailable: 1
  selector: { matchLabels: { app: nats } }
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: nats }
spec:
  serviceName: nats-headless
  replicas: 3
  podManagementPolicy: Parallel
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
      topologySpreadConstraints:
      - topologyKey: kubernetes.io/hostname
        maxSkew: 1
        whenUnsatisfiable: ScheduleAnyway
        labelSelector: { matchLabels: { app: nats } }
      containers:
      - name: nats
        image: gust:0.1.0
        args: ["--config", "/etc/nats/nats.conf"]
        env:
        - { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
        ports:
        - { name: client, containerPort: 4222 }
        - { name: cluster, containerPort: 6222 }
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
          # Until all streams are recovered and have caught up.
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
