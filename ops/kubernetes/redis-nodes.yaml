# Three independent Redis nodes for --store redlock. Set the image of the sidecar, and add its credentials and a Redis
# password. See "Redis nodes on Kubernetes" in docs/operations/redis-nodes.md.
apiVersion: v1
kind: Service
metadata: { name: redis }
spec:
  clusterIP: None
  publishNotReadyAddresses: true # Servers must reach a pod before it can become ready.
  selector: { app: redis }
  ports: [{ port: 6379 }]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: redis }
spec:
  serviceName: redis
  replicas: 3
  podManagementPolicy: Parallel # A new cluster needs all nodes. Updates still replace one pod at a time.
  selector: { matchLabels: { app: redis } }
  template:
    metadata: { labels: { app: redis } }
    spec:
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - { topologyKey: kubernetes.io/hostname, labelSelector: { matchLabels: { app: redis } } }
      containers:
        - name: redis
          image: redis:7.2
          args: [--save, "", --maxmemory-policy, noeviction]
        - name: restart-gate
          image: registry.example/holdfast:0.18.0
          env: [{ name: HOLDFAST_SERVER, value: "holdfast:7420" }]
          command: [sh, -c]
          args:
            - |
              trap exit TERM
              until holdfast admin wait; do sleep 5; done
              touch /tmp/ready
              sleep infinity & wait
          readinessProbe: { exec: { command: [test, -f, /tmp/ready] } }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: { name: redis }
spec:
  maxUnavailable: 1
  selector: { matchLabels: { app: redis } }
