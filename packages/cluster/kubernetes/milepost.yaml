# A cluster of three servers: see docs/clusters.md. The secret milepost-store has the address of their store (STORE) and its credentials.

# Clients begin here: bootstrap.servers=milepost:9092
apiVersion: v1
kind: Service
metadata:
  name: milepost
  labels:
    app.kubernetes.io/name: milepost
    app.kubernetes.io/component: bootstrap
spec:
  selector:
    app.kubernetes.io/name: milepost
  ports:
    - name: kafka
      port: 9092
---
# Gives each pod a name. A ServiceMonitor finds the metrics here.
apiVersion: v1
kind: Service
metadata:
  name: milepost-servers
  labels:
    app.kubernetes.io/name: milepost
    app.kubernetes.io/component: servers
spec:
  clusterIP: None
  # The servers must find each other before they are ready, and while they stop.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: milepost
  ports:
    - name: metrics
      port: 9644
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: milepost
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: milepost
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: milepost
spec:
  serviceName: milepost-servers
  replicas: 3
  # No pod waits for one on a lost machine. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  # Until then, caches of DNS may have the old address of a pod.
  minReadySeconds: 30
  selector:
    matchLabels:
      app.kubernetes.io/name: milepost
  template:
    metadata:
      labels:
        app.kubernetes.io/name: milepost
    spec:
      # The server does not need MILEPOST_PORT and the other variables for services.
      enableServiceLinks: false
      # On SIGTERM the owner hands the journal over, so it needs no preStop hook.
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        # On OpenShift, which chooses the group itself, remove fsGroup.
        fsGroup: 1000
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: milepost
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/name: milepost
      containers:
        - name: milepost
          image: milepost:0.3.0
          command: [milepost, serve]
          args:
            - --store=$(STORE)
            - --node=$(POD)
            - --data-dir=/cache
            - --listen=0.0.0.0:9092
            - --link-port=9093
            - --metrics=0.0.0.0:9644
            - --set=advertised.listeners=$(POD).milepost-servers.$(NAMESPACE).svc:9092
          envFrom:
            - secretRef:
                name: milepost-store
          env:
            - name: POD
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
          ports:
            - name: kafka
              containerPort: 9092
            - name: links
              containerPort: 9093
            - name: metrics
              containerPort: 9644
          readinessProbe:
            httpGet:
              path: /readyz
              port: metrics
            periodSeconds: 2
          livenessProbe:
            httpGet:
              path: /livez
              port: metrics
            failureThreshold: 6
          resources:
            requests:
              cpu: 250m
              memory: 2Gi
            # The server derives its ceiling from the limit, or else from the whole node: see docs/limits.md.
            limits:
              memory: 2Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: cache
              mountPath: /cache
      volumes:
        - name: cache
          emptyDir: {}
