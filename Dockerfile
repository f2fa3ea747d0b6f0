# The broker, its compiler and its tools in one image: docker build -t qwer-q .
#
# The binary is linked statically, so the image needs no shell or packages. It uses glibc instead of
# musl, whose allocator is slow with threads (docs/adr/development/0017-container-image.md).
FROM rust:1.100.1-slim-trixie AS toolchain
WORKDIR /src

# Collect the manifests, and a stub for each target. Source edits do not change this stage's output,
# so the layer with the compiled dependencies stays cached.
FROM toolchain AS manifests
COPY . .
RUN find . -name Cargo.toml -o -name Cargo.lock \
        -o -regex '.*/\(lib\|src/\(main\|bin/[^/]*\)\|\(benches\|tests\)/\([^/]*\|[^/]*/main\)\)\.rs' \
        | while read -r file; do \
            mkdir -p "/manifests/${file%/*}"; \
            case $file in *.rs) echo 'fn main() {}' > "/manifests/$file" ;; *) cp "$file" "/manifests/$file" ;; esac; \
        done

FROM toolchain AS build
# `release` is the profile of `cargo install`. Published images and Compose use `dist`, which runs
# slightly faster, but needs much more time and memory to build (docs/operations/production.md).
# `dev` is unoptimised, for a first try.
ARG PROFILE=release
# Each crate is compiled once, so the incremental cache of `dev` would only take time and space.
ENV CARGO_INCREMENTAL=0
# Cargo runs one compiler per core. With many cores and little memory, pass a lower number.
ARG CARGO_BUILD_JOBS=default
# Compile the dependencies in a layer of their own.
COPY --from=manifests /manifests .
RUN cargo build --locked --profile "$PROFILE" --package qwer-q --bin qwer-q
COPY . .
# Cargo compares modification times, and the real sources may be older than the compiled stubs.
RUN find . -name '*.rs' -not -path './target/*' -exec touch {} + \
    && cargo rustc --locked --profile "$PROFILE" --package qwer-q --bin qwer-q -- -C target-feature=+crt-static -C strip=symbols \
    && mkdir -p /out/empty /out/root/etc/ssl/certs \
    && mkdir -m 1777 /out/root/tmp \
    && cp /etc/ssl/certs/ca-certificates.crt /out/root/etc/ssl/certs/ \
    && cp target/*/qwer-q /out/qwer-q

FROM scratch
LABEL org.opencontainers.image.title="qwer-q" \
      org.opencontainers.image.description="The typed, docker-first message queue: broker, schema registry and compiler in one binary" \
      org.opencontainers.image.version="0.3.0" \
      org.opencontainers.image.source="https://github.com/jonas/qwer-q" \
      org.opencontainers.image.documentation="https://github.com/jonas/qwer-q/blob/main/docs/operations/operating.md" \
      org.opencontainers.image.licenses="Apache-2.0"
COPY --from=build /out/qwer-q /usr/local/bin/qwer-q
COPY LICENSE THIRD-PARTY-NOTICES.txt /usr/share/doc/qwer-q/
# The CA certificates, and a /tmp that any `--user` can write to. The pattern makes the folder
# optional for those who replace the build stage with `--build-context`.
COPY --from=build /out/empty /out/root* /
# A new volume inherits the owner of /data. `demo`, `bench` and `export` need /tmp.
COPY --from=build --chown=10001:10001 /out/empty /data
COPY --from=build --chown=10001:10001 /out/empty /tmp
# Listen on all interfaces, because published ports cannot reach a container's loopback interface.
# Restrict access with the address in `docker run -p`, or with QWERQ_AUTH_TOKEN.
ENV PATH=/usr/local/bin QWERQ_DATA_DIR=/data QWERQ_BIND=0.0.0.0
# Kubernetes can verify `runAsNonRoot` only for a numeric user.
USER 10001:10001
VOLUME /data
# Clients, HTTP, Raft, gRPC (off unless QWERQ_GRPC_PORT=9880), and SQS (off unless QWERQ_SQS_PORT=9324).
EXPOSE 9876 9877 9878 9880 9324
HEALTHCHECK --interval=5s --timeout=3s --start-period=30s CMD ["qwer-q", "health"]
ENTRYPOINT ["qwer-q"]
CMD ["serve"]
