# A cluster of three servers and its store, for trying it on one machine: see docs/clusters.md.
# Clients on this machine use localhost:9092,localhost:9093,localhost:9094; other containers use a:29092,b:29092,c:29092.

x-server: &server
  image: milepost:0.3.0
  entrypoint: milepost serve --store s3://milepost/cluster --data-dir /var/lib/kafka/data --metrics 127.0.0.1:9644
  environment:
    AWS_ENDPOINT_URL: http://store:7070
    AWS_ACCESS_KEY_ID: example
    AWS_SECRET_ACCESS_KEY: example-secret
    # The servers reach each other at the host of the first listener.
    MILEPOST_LISTENERS: CONTAINERS://:29092,HOST://:9092
    MILEPOST_LISTENER_SECURITY_PROTOCOL_MAP: CONTAINERS:PLAINTEXT,HOST:PLAINTEXT
    # For commands such as `docker compose exec a milepost cluster status`.
    MILEPOST_BOOTSTRAP: localhost:29092
  depends_on: [store]
  # A server ends if the store does not answer at its start.
  restart: unless-stopped
  healthcheck:
    test: [CMD, wget, -qO-, "http://127.0.0.1:9644/readyz"]
    interval: 2s
    start_period: 60s

services:
  a:
    <<: *server
    command: --node a --set advertised.listeners=CONTAINERS://a:29092,HOST://localhost:9092
    ports: ["127.0.0.1:9092:9092"]
  b:
    <<: *server
    command: --node b --set advertised.listeners=CONTAINERS://b:29092,HOST://localhost:9093
    ports: ["127.0.0.1:9093:9092"]
  c:
    <<: *server
    command: --node c --set advertised.listeners=CONTAINERS://c:29092,HOST://localhost:9094
    ports: ["127.0.0.1:9094:9092"]

  # It keeps one copy and does not wait for its disk. For data that matters, see docs/stores.md.
  store:
    image: docker.io/versity/versitygw:v1.8.0
    command: --quiet --port :7070 posix /buckets
    environment:
      ROOT_ACCESS_KEY: example
      ROOT_SECRET_KEY: example-secret
    # Each folder is a bucket.
    volumes: ["store:/buckets/milepost"]
    restart: unless-stopped

volumes:
  store:
