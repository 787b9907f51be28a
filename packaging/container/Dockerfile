# Build from the root of the repository:
#   docker build -f packaging/container/Dockerfile --build-arg CORELOG_COMMIT="$(git rev-parse HEAD)" -t corelog:0.6.0 .

FROM docker.io/library/rust:1-bookworm AS build
WORKDIR /src
COPY . .
# The build context has no .git. Without this argument, the programs show no commit.
ARG CORELOG_COMMIT
RUN cargo build --release --workspace --locked \
    && install -D --strip --target-directory /out target/release/corelog target/release/corelog-perf

FROM docker.io/library/debian:bookworm-slim
LABEL org.opencontainers.image.version=0.6.0
# The CAs with which the broker and the tools verify a token issuer's HTTPS server.
RUN apt-get update \
    && apt-get install --yes --no-install-recommends ca-certificates \
    && rm -rf /var/lib/apt/lists/*
# OpenShift and `docker run --user` choose other ids, and a new volume copies this directory's mode.
RUN groupadd --gid 10001 corelog \
    && useradd --uid 10001 --gid corelog --home-dir /var/lib/corelog --no-create-home --shell /usr/sbin/nologin corelog \
    && install -d -o corelog -g corelog -m 1777 /var/lib/corelog
COPY --from=build /out/ /usr/local/bin/
COPY LICENSE /usr/share/doc/corelog/LICENSE

# A single broker for clients on the host, with port 9092 published.
ENV KAFKA_LOG_DIRS=/var/lib/corelog
ENV KAFKA_LISTENERS=PLAINTEXT://0.0.0.0:9092
ENV KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://127.0.0.1:9092
ENV KAFKA_ADMIN_LISTENER=0.0.0.0:9644

USER 10001:10001
WORKDIR /var/lib/corelog
VOLUME /var/lib/corelog
EXPOSE 9092 9644
ENTRYPOINT ["corelog"]
CMD ["broker", "--config-from-env"]
