# milepost for a team, behind oauth2-proxy: see docs/team.md. Put TLS in front of port 4180.

services:
  milepost:
    image: milepost:0.3.0
    entrypoint: [milepost, ui]
    command:
      - --profile=team
      - --record
      - --allow-changes
      - --listen=0.0.0.0:9645
      - --metrics=0.0.0.0:9308
      - --notify=/etc/milepost/notify.toml
      - --roles=/etc/milepost/roles.toml
      - --behind-proxy=https://milepost.example.com
      - --trusted-proxy=172.30.96.2
      - --user-header=X-Forwarded-Email
      - --groups-header=X-Forwarded-Groups
    environment:
      XDG_CONFIG_HOME: /etc
      # The user of the image owns this folder.
      XDG_DATA_HOME: /var/lib/kafka/data
      XDG_CACHE_HOME: /var/lib/kafka/data/cache
      # Otherwise glibc keeps free memory for each thread.
      MALLOC_ARENA_MAX: "2"
    env_file: secrets.env
    volumes:
      - ./config.toml:/etc/milepost/config.toml:ro
      - ./notify.toml:/etc/milepost/notify.toml:ro
      - ./roles.toml:/etc/milepost/roles.toml:ro
      - data:/var/lib/kafka/data
    ports: ["127.0.0.1:9308:9308"]
    networks:
      page:
        ipv4_address: 172.30.96.3
    restart: unless-stopped
    # milepost waits up to 90 seconds for a change that is running, and 10 for a message on its way.
    stop_grace_period: 120s
    healthcheck:
      test: [CMD, wget, -qO-, "http://127.0.0.1:9645/readyz"]
      interval: 10s

  proxy:
    image: quay.io/oauth2-proxy/oauth2-proxy:v7.12.0
    command:
      - --http-address=0.0.0.0:4180
      - --upstream=http://milepost:9645
      - --upstream-timeout=120s
      - --redirect-url=https://milepost.example.com/oauth2/callback
      - --provider=oidc
      - --scope=openid email profile groups
      # With the provider's tokens, the cookie outgrows the buffers of nginx.
      - --session-cookie-minimal
      - --email-domain=example.com
    # OAUTH2_PROXY_OIDC_ISSUER_URL, OAUTH2_PROXY_CLIENT_ID, OAUTH2_PROXY_CLIENT_SECRET and OAUTH2_PROXY_COOKIE_SECRET
    env_file: proxy.env
    ports: ["127.0.0.1:4180:4180"]
    networks:
      page:
        ipv4_address: 172.30.96.2
    restart: unless-stopped

networks:
  page:
    ipam:
      config:
        - subnet: 172.30.96.0/29

volumes:
  data:
