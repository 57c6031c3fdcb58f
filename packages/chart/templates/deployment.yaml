{{- $signOn := .Values.signOn }}
{{- if and (not $signOn.enabled) (or .Values.ingress.enabled .Values.allowChanges .Values.roles) }}
  {{- fail "ingress, allowChanges and roles need authentication: set signOn.enabled" }}
{{- end }}
{{- if and $signOn.enabled (not (and $signOn.host $signOn.secret $signOn.emailDomains)) }}
  {{- fail "set signOn.host, signOn.secret and signOn.emailDomains" }}
{{- end }}
{{- /* The secrets of the clusters, each with its folder. Their volumes have numbers, because a volume's name allows fewer characters. */}}
{{- $secrets := list }}
{{- range $name, $cluster := .Values.clusters }}
  {{- with $cluster.caSecret }}
    {{- $secrets = append $secrets (dict "folder" (printf "ca-%s" $name) "name" . "keys" (list "ca.crt")) }}
  {{- end }}
  {{- with $cluster.user }}
    {{- $keys := eq .type "tls" | ternary (list "user.crt" "user.key") (list "password") }}
    {{- $secrets = append $secrets (dict "folder" (printf "user-%s" $name) "name" .secret "keys" $keys) }}
  {{- end }}
{{- end }}
{{- $checksum := include (print .Template.BasePath "/settings.yaml") . | sha256sum }}
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "milepost.metadata" (list . dict) | nindent 2 }}
spec:
  # A history has one recorder, and a second process would send each message too.
  replicas: 1
  strategy:
    type: Recreate
  selector:
    matchLabels:
      {{- include "milepost.labels" . | nindent 6 }}
  template:
    metadata:
      labels: {{ merge (include "milepost.labels" . | fromYaml) (.Values.podLabels | default dict) | toJson }}
      # milepost reads roles and webhooks once, so a change of the settings must replace the pod.
      annotations: {{ merge (dict "checksum/settings" $checksum) (.Values.podAnnotations | default dict) | toJson }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # milepost waits up to 90 seconds for a change that is running.
      terminationGracePeriodSeconds: 120
      securityContext: {{ toJson .Values.podSecurityContext }}
      {{- range $key, $value := pick .Values "serviceAccountName" "nodeSelector" "tolerations" "affinity" }}
      {{- if $value }}
      {{ $key }}: {{ toJson $value }}
      {{- end }}
      {{- end }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ quote . }}
        {{- end }}
      {{- end }}
      containers:
        - name: milepost
          image: {{ quote .Values.image }}
          command: [milepost, ui]
          args:
            - --profile=all_clusters
            - --record
            - --listen=127.0.0.1:9645
            - --metrics={{ if .Values.ipv6 }}[::]{{ else }}0.0.0.0{{ end }}:9308
            {{- if .Values.notify }}
            - --notify=/etc/milepost/notify.toml
            {{- end }}
            {{- if .Values.roles }}
            - --roles=/etc/milepost/roles.toml
            {{- end }}
            {{- if .Values.allowChanges }}
            - --allow-changes
            {{- end }}
            {{- if $signOn.enabled }}
            - {{ printf "--behind-proxy=https://%s" $signOn.host | quote }}
            - --trusted-proxy=127.0.0.1
            - --user-header=X-Forwarded-Email
            - --groups-header=X-Forwarded-Groups
            {{- end }}
            {{- range .Values.extraArgs }}
            - {{ include "milepost.argument" . }}
            {{- end }}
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
            {{- range .Values.extraEnv }}
            - {{ toJson . }}
            {{- end }}
          {{- with .Values.envSecrets }}
          envFrom:
            {{- range . }}
            - secretRef:
                name: {{ quote . }}
            {{- end }}
          {{- end }}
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
            timeoutSeconds: 5
            failureThreshold: 6
          resources: {{ toJson .Values.resources }}
          securityContext:
            {{- include "milepost.confined" . | nindent 12 }}
          volumeMounts:
            - name: settings
              mountPath: /etc/milepost
            - name: data
              mountPath: /data
            - name: tmp
              mountPath: /tmp
            {{- range $index, $secret := $secrets }}
            - name: secret-{{ $index }}
              mountPath: /secrets/{{ $secret.folder }}
            {{- end }}
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
        {{- if $signOn.enabled }}
        - name: proxy
          image: {{ quote $signOn.image }}
          args:
            - --http-address=:4180
            - --upstream=http://127.0.0.1:9645
            - --upstream-timeout=120s
            - {{ printf "--redirect-url=https://%s/oauth2/callback" $signOn.host | quote }}
            - --provider=oidc
            - {{ printf "--scope=%s" $signOn.scope | quote }}
            # With the provider's tokens, the cookie outgrows the buffers of nginx, and the login ends with status 502.
            - --session-cookie-minimal
            {{- range $signOn.emailDomains }}
            - {{ include "milepost.argument" (printf "--email-domain=%s" .) }}
            {{- end }}
            {{- range $signOn.extraArgs }}
            - {{ include "milepost.argument" . }}
            {{- end }}
          envFrom:
            - secretRef:
                name: {{ quote $signOn.secret }}
          ports:
            - name: http
              containerPort: 4180
          readinessProbe:
            httpGet:
              path: /ping
              port: http
          resources: {{ toJson $signOn.resources }}
          securityContext:
            {{- include "milepost.confined" . | nindent 12 }}
          {{- with $signOn.extraVolumeMounts }}
          volumeMounts: {{ toJson . }}
          {{- end }}
        {{- end }}
      volumes:
        - name: settings
          configMap:
            name: {{ include "milepost.name" . }}
        - name: data
          persistentVolumeClaim:
            claimName: {{ with .Values.storage.existingClaim }}{{ quote . }}{{ else }}{{ include "milepost.name" . }}{{ end }}
        - name: tmp
          emptyDir: {}
        {{- range $index, $secret := $secrets }}
        - name: secret-{{ $index }}
          secret:
            secretName: {{ quote $secret.name }}
            items:
              {{- range $secret.keys }}
              - key: {{ . }}
                path: {{ . }}
              {{- end }}
        {{- end }}
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
