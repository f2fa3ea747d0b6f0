# docker compose up: PostgreSQL with the tables, a broker with the queues, and the relay between them. The image is built first, which takes
# some minutes. The password is for this example only, so the ports are open to this machine only.
services:
  postgres:
    image: postgres:19
    ports:
      - "127.0.0.1:5432:5432"
    environment:
      POSTGRES_USER: shop
      POSTGRES_PASSWORD: shop
    volumes:
      - ./tables.sql:/docker-entrypoint-initdb.d/1-shop.sql:ro
      # This is what `qwer-q outbox sql` prints. Make it one of your own migrations.
      - ../../cli/outbox/src/tables.sql:/docker-entrypoint-initdb.d/2-outbox.sql:ro
      - postgres-data:/var/lib/postgresql
    healthcheck:
      # It listens on TCP only after the scripts above have run.
      test: ["CMD", "pg_isready", "--host", "127.0.0.1", "--username", "shop"]
      interval: 2s
      retries: 30
    restart: unless-stopped
  qwer-q:
    image: qwer-q
    build: ../..
    pull_policy: build
    command: ["serve", "--apply", "/shop/qwerq.toml"]
    ports:
      - "127.0.0.1:9876:9876"
      - "127.0.0.1:9877:9877"
    volumes:
      - ./qwerq.toml:/shop/qwerq.toml:ro
      - ./shop.proto:/shop/shop.proto:ro
      - qwer-q-data:/data
    restart: unless-stopped
  relay:
    image: qwer-q
    pull_policy: never
    command: ["outbox", "relay"]
    environment:
      QWERQ_DATABASE_URL: postgres://shop:shop@postgres/shop
      QWERQ_BROKER: qwer-q:9876
      # The image's health check asks this port.
      QWERQ_METRICS_PORT: "9879"
    restart: unless-stopped
    depends_on:
      postgres:
        condition: service_healthy
      qwer-q:
        condition: service_healthy
volumes:
  postgres-data:
  qwer-q-data:
