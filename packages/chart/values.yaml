# Only `image` and the `bootstrap` of one cluster are required: see docs/team.md.
# The pod meets the Pod Security Standard `restricted`, and can run under any user id.

# milepost's image, in a registry that your nodes reach.
image: ""
# The names of secrets for that registry.
imagePullSecrets: []

# The Kafka clusters, by their names. The secrets exist already, in the namespace of the release.
clusters: {}
#  eu:
#    # One address, or a list, as in --set 'clusters.eu.bootstrap={a:9092,b:9092}'.
#    bootstrap: eu-kafka-bootstrap:9093
#    # A secret with ca.crt. It turns TLS on. Only that file is mounted, so while Strimzi rotates its CA key,
#    # milepost cannot connect to brokers that still use the old CA.
#    caSecret: eu-cluster-ca-cert
#    # Turns TLS on with the public certificate authorities.
#    tls: true
#    user:
#      # scram-sha-512 reads the key `password`, and tls reads user.crt and user.key.
#      type: scram-sha-512
#      secret: milepost
#      # The name for SCRAM, if it is not that of the secret.
#      name: milepost
#    # Further settings of the cluster's profile. They win over those that the chart writes.
#    settings:
#      recorded: "topic:"

# The text of notify.toml, with the webhooks.
notify: ""
# The names of secrets whose keys become variables, for placeholders such as ${env:PLATFORM_WEBHOOK}.
envSecrets: []

# Single sign-on, with oauth2-proxy in the pod. Without it, only `kubectl port-forward` reaches the web UI.
signOn:
  enabled: false
  # People open https://HOST.
  host: ""
  # A secret with OAUTH2_PROXY_OIDC_ISSUER_URL, OAUTH2_PROXY_CLIENT_ID, OAUTH2_PROXY_CLIENT_SECRET and OAUTH2_PROXY_COOKIE_SECRET.
  secret: ""
  # The domains of the people who may log in.
  emailDomains: []
  # Remove `groups` if your provider refuses it as an invalid scope.
  scope: openid email profile groups
  image: quay.io/oauth2-proxy/oauth2-proxy:v7.12.0
  extraArgs: []
  # Mounts of extraVolumes, such as the certificate for --provider-ca-file.
  extraVolumeMounts: []
  resources:
    requests:
      cpu: 10m
      memory: 32Mi
    limits:
      memory: 128Mi

# The next three need signOn. `roles` is the text of roles.toml; without it, nobody sees records, and allowChanges lets everybody who logs in change offsets.
roles: ""
allowChanges: false
ingress:
  enabled: false
  className: ""
  annotations: {}
  # A secret with the certificate for signOn.host. Without one, the controller uses its default certificate.
  tlsSecret: ""

# Objects of the Prometheus Operator, with the labels by which your Prometheus selects them.
serviceMonitor:
  enabled: false
  labels: {}
alertRules:
  enabled: false
  labels: {}

# The histories, of up to 4 GiB for each cluster, and the snapshots. `helm uninstall` keeps the claim.
# An upgrade cannot shrink the claim, or change its class.
storage:
  size: 10Gi
  className: ""
  existingClaim: ""

resources:
  requests:
    cpu: 250m
    memory: 512Mi
  limits:
    memory: 1Gi

podSecurityContext:
  runAsNonRoot: true
  # It makes the volume writable. OpenShift chooses the group itself, so set it to null there.
  fsGroup: 1000
  seccompProfile:
    type: RuntimeDefault

# Set it if pods have IPv6 addresses. Otherwise the probes and Prometheus do not reach the port of the metrics.
ipv6: false

# Further flags of `milepost ui`, such as --keep-offsets=payments-*
extraArgs: []
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
serviceAccountName: ""
podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
affinity: {}
