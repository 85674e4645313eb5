# Generated from ops/helm/holdfast by scripts/generators/render-manifest: three replicas on PostgreSQL, with TLS, access tokens
# and permissions. Create the secret as docs/operations/kubernetes.md shows, and set the image.
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: "holdfast"
  labels:
    app.kubernetes.io/instance: holdfast
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/version: 0.18.0
spec:
  maxUnavailable: 1
  # A store outage makes every replica unready, which would otherwise block all node drains.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: { app: "holdfast" }
---
apiVersion: v1
kind: Service
metadata:
  name: "holdfast"
  labels:
    app.kubernetes.io/instance: holdfast
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/version: 0.18.0
spec:
  type: ClusterIP
  selector: { app: "holdfast" }
  ports:
    - { name: grpc, port: 7420, appProtocol: tls }
    - { name: https, port: 7422, appProtocol: https }
---
# Gives each replica a stable name, such as holdfast-0.holdfast-replicas.
apiVersion: v1
kind: Service
metadata:
  name: "holdfast-replicas"
  labels:
    app.kubernetes.io/instance: holdfast
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/version: 0.18.0
spec:
  clusterIP: None
  # Operators must reach a replica that is not ready, to find out why.
  publishNotReadyAddresses: true
  selector: { app: "holdfast" }
  ports:
    - { name: grpc, port: 7420, appProtocol: tls }
    - { name: https, port: 7422, appProtocol: https }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: "holdfast"
  labels:
    app.kubernetes.io/instance: holdfast
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/version: 0.18.0
spec:
  replicas: 3
  serviceName: holdfast-replicas
  # No replica depends on another, so one that is not ready must not keep the next from starting.
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app: "holdfast" }
  template:
    metadata:
      labels:
        app: holdfast
        app.kubernetes.io/instance: holdfast
        app.kubernetes.io/name: holdfast
        app.kubernetes.io/version: 0.18.0
    spec:
      # Covers the pause before the stop, the drain timeout, and closing the store.
      terminationGracePeriodSeconds: 40
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        fsGroup: 1000
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - labelSelector:
            matchLabels:
              app: holdfast
          maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
        - labelSelector:
            matchLabels:
              app: holdfast
          maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
      containers:
        - name: holdfast
          image: registry.example/holdfast:0.18.0
          resources:
            requests:
              cpu: 250m
              memory: 384Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          env:
            - { name: HOLDFAST_DRAIN_TIMEOUT, value: "2s" }
            - { name: HOLDFAST_HTTP_LISTEN, value: "0.0.0.0:7422" }
            - { name: HOLDFAST_LISTEN, value: "0.0.0.0:7420" }
            - { name: HOLDFAST_METRICS_LISTEN, value: "0.0.0.0:7421" }
            - { name: HOLDFAST_PERMISSIONS, value: "/secrets/permissions" }
            - { name: HOLDFAST_POSTGRES_URL_FILE, value: "/secrets/postgres-url" }
            - { name: HOLDFAST_STORE, value: "postgres" }
            - { name: HOLDFAST_TLS_CERT, value: "/tls/tls.crt" }
            - { name: HOLDFAST_TLS_KEY, value: "/tls/tls.key" }
            - { name: HOLDFAST_TOKENS, value: "/secrets/tokens" }
            - { name: "HOLDFAST_MAX_CONNECTION_AGE", value: "30m" }
          ports:
            - { name: grpc, containerPort: 7420 }
            - { name: metrics, containerPort: 7421 }
            - { name: https, containerPort: 7422 }
          readinessProbe:
            httpGet: { path: /readyz, port: https, scheme: HTTPS }
            periodSeconds: 2
            # With the default of 1 s, overload could remove every replica from the Service.
            timeoutSeconds: 5
          livenessProbe:
            httpGet: { path: /healthz, port: https, scheme: HTTPS }
            initialDelaySeconds: 30
            timeoutSeconds: 5
            # Allows a minute of failures: restarting a busy server would send its load to the others.
            periodSeconds: 10
            failureThreshold: 7
          lifecycle:
            # Lets the Service stop sending new connections before the server refuses them.
            preStop:
              exec: { command: [sleep, "5"] }
          volumeMounts:
            - mountPath: /secrets
              name: secrets
              readOnly: true
            - mountPath: /tls
              name: tls
              readOnly: true
      volumes:
        - name: secrets
          secret:
            defaultMode: 288
            secretName: holdfast
        - name: tls
          secret:
            defaultMode: 288
            secretName: holdfast
