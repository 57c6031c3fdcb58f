# A store for trying the cluster. It keeps one copy and does not wait for its disk. For data that matters, leave this file out, and create
# the secret for a store of your own: see docs/clusters.md.

apiVersion: v1
kind: Secret
metadata:
  name: milepost-store
stringData:
  STORE: s3://milepost/cluster
  AWS_ENDPOINT_URL: http://milepost-store:7070
  AWS_ACCESS_KEY_ID: example
  AWS_SECRET_ACCESS_KEY: example-secret
---
apiVersion: v1
kind: Service
metadata:
  name: milepost-store
  labels:
    app.kubernetes.io/name: milepost-store
spec:
  selector:
    app.kubernetes.io/name: milepost-store
  ports:
    - name: s3
      port: 7070
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: milepost-store
spec:
  serviceName: milepost-store
  replicas: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: milepost-store
  template:
    metadata:
      labels:
        app.kubernetes.io/name: milepost-store
    spec:
      securityContext:
        runAsNonRoot: true
        # The image would run as root. On OpenShift, which chooses both itself, remove runAsUser and fsGroup.
        runAsUser: 1000
        fsGroup: 1000
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: store
          image: docker.io/versity/versitygw:v1.8.0
          args: [--quiet, --port, ":7070", posix, /buckets]
          envFrom:
            - secretRef:
                name: milepost-store
          env:
            - name: ROOT_ACCESS_KEY
              value: $(AWS_ACCESS_KEY_ID)
            - name: ROOT_SECRET_KEY
              value: $(AWS_SECRET_ACCESS_KEY)
          resources:
            requests:
              cpu: 100m
              memory: 128Mi
            limits:
              memory: 1Gi
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
          volumeMounts:
            # versitygw writes its lock files beside the buckets.
            - name: locks
              mountPath: /buckets
            # Each folder is a bucket.
            - name: bucket
              mountPath: /buckets/milepost
      volumes:
        - name: locks
          emptyDir: {}
  volumeClaimTemplates:
    - metadata:
        name: bucket
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 10Gi
