# milepost for a team, with oauth2-proxy in its pod: see docs/team.md. Point an Ingress with TLS at the port http of the service.

apiVersion: v1
kind: Service
metadata:
  name: milepost-ui
  labels:
    app.kubernetes.io/name: milepost-ui
spec:
  selector:
    app.kubernetes.io/name: milepost-ui
  ports:
    - name: http
      port: 4180
    - name: metrics
      port: 9308
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: milepost-ui
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests:
      storage: 30Gi
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: milepost-ui
spec:
  # A history has one recorder, and a second process would send each message too.
  replicas: 1
  strategy:
    type: Recreate
  selector:
    matchLabels:
      app.kubernetes.io/name: milepost-ui
  template:
    metadata:
      labels:
        app.kubernetes.io/name: milepost-ui
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # milepost waits up to 90 seconds for a change that is running.
      terminationGracePeriodSeconds: 120
      securityContext:
        runAsNonRoot: true
        # On OpenShift, which chooses the group itself, remove fsGroup.
        fsGroup: 1000
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: milepost
          image: milepost:0.3.0
          command: [milepost, ui]
          args:
            - --profile=team
            - --record
            - --allow-changes
            # Only the pod reaches the page. A service mesh that forwards over loopback would look like the proxy: add --proxy-secret.
            - --listen=127.0.0.1:9645
            - --metrics=0.0.0.0:9308
            - --notify=/etc/milepost/notify.toml
            - --roles=/etc/milepost/roles.toml
            - --behind-proxy=https://milepost.example.com
            - --trusted-proxy=127.0.0.1
            - --user-header=X-Forwarded-Email
            - --groups-header=X-Forwarded-Groups
          env:
            - name: XDG_CONFIG_HOME
              value: /etc
            - name: XDG_DATA_HOME
              value: /data
            - name: XDG_CACHE_HOME
              value: /data/cache
            # Otherwise glibc keeps free memory for each thread.
            - name: MALLOC_ARENA_MAX
              value: "2"
          envFrom:
            - secretRef:
                name: milepost-ui
          ports:
            - name: metrics
              containerPort: 9308
          readinessProbe:
            httpGet:
              path: /readyz
              port: metrics
          livenessProbe:
            httpGet:
              path: /livez
              port: metrics
          resources:
            requests:
              cpu: 250m
              memory: 512Mi
            limits:
              memory: 1Gi
          securityContext: &confined
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: settings
              mountPath: /etc/milepost
            - name: data
              mountPath: /data
            # The page keeps a copy of a large history in a topic here.
            - name: tmp
              mountPath: /tmp
        - name: proxy
          image: quay.io/oauth2-proxy/oauth2-proxy:v7.12.0
          args:
            - --http-address=0.0.0.0:4180
            - --upstream=http://127.0.0.1:9645
            - --upstream-timeout=120s
            - --redirect-url=https://milepost.example.com/oauth2/callback
            - --provider=oidc
            - --scope=openid email profile groups
            # With the provider's tokens, the cookie outgrows the buffers of nginx.
            - --session-cookie-minimal
            - --email-domain=example.com
          # OAUTH2_PROXY_OIDC_ISSUER_URL, OAUTH2_PROXY_CLIENT_ID, OAUTH2_PROXY_CLIENT_SECRET and OAUTH2_PROXY_COOKIE_SECRET
          envFrom:
            - secretRef:
                name: milepost-ui-proxy
          ports:
            - name: http
              containerPort: 4180
          resources:
            requests:
              cpu: 10m
              memory: 32Mi
            limits:
              memory: 128Mi
          securityContext: *confined
      volumes:
        - name: settings
          configMap:
            name: milepost-ui
        - name: data
          persistentVolumeClaim:
            claimName: milepost-ui
        - name: tmp
          emptyDir: {}
