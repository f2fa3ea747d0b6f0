# One broker, with its data in a volume. `docker compose up` builds the image from this folder, fully
# optimised. That takes about 40 minutes of CPU time and 4 GB of memory; `release` needs less.
#
# Run commands in the broker's container: docker compose exec qwer-q qwer-q queue list
services:
  qwer-q:
    image: qwer-q
    build:
      context: .
      args:
        PROFILE: dist
    pull_policy: build
    # Other machines can reach these ports. Put QWERQ_AUTH_TOKEN into the file .env in this folder, or
    # publish them only on loopback, as in 127.0.0.1:9876:9876.
    ports:
      - "9876:9876" # broker
      - "9877:9877" # HTTP: dashboard, REST, metrics, probes
    environment:
      QWERQ_AUTH_TOKEN: ${QWERQ_AUTH_TOKEN:-}
      # Other services reach REST at http://qwer-q:9877. Without a token, the broker refuses
      # host names that are not listed here.
      QWERQ_ALLOWED_HOSTS: ${QWERQ_ALLOWED_HOSTS:-qwer-q}
    healthcheck:
      test: ["CMD", "qwer-q", "health"]
      interval: 5s
      timeout: 3s
      start_period: 30s
    volumes:
      - qwer-q-data:/data
    restart: unless-stopped
    # The broker drains within 10 s of SIGTERM.
    stop_grace_period: 15s
  # The command line for scripts, as in `docker compose run --rm cli queue list`. Unlike `exec`, that
  # also recreates the broker if its settings differ, so without the token in .env it can open the
  # broker to everyone. Copy this `depends_on` to make your own services wait until the broker is ready.
  cli:
    image: qwer-q
    pull_policy: never
    profiles: [cli]
    environment:
      QWERQ_BROKER: qwer-q:9876
      # Without this, `qwer-q health` would look for a broker in this container.
      QWERQ_HEALTH_ADDRESS: qwer-q:9877
      QWERQ_AUTH_TOKEN: ${QWERQ_AUTH_TOKEN:-}
    depends_on:
      qwer-q:
        condition: service_healthy
volumes:
  qwer-q-data:
