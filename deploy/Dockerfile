# syntax=docker/dockerfile:1
# docker build -f deploy/Dockerfile -t quire .
#
# docker run -p 127.0.0.1:5433:5433 -p 127.0.0.1:8080:8080 -v quire:/var/lib/quire quire dev --listen 0.0.0.0:5433

FROM debian:bookworm-slim AS build
RUN apt-get update \
    && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends \
        build-essential ca-certificates clang curl git libclang-dev python3 \
    && rm -rf /var/lib/apt/lists/*
RUN curl --proto '=https' --tlsv1.2 -sSf https://sh.rustup.rs \
    | sh -s -- -y -q --profile minimal --default-toolchain stable --component rustfmt,clippy
ENV PATH=/root/.cargo/bin:$PATH
WORKDIR /quire
COPY . .
# The caches outlive the layer: DataFusion and RocksDB are not compiled again for every change of ours.
RUN --mount=type=cache,target=/root/.cargo/registry \
    --mount=type=cache,target=/target,sharing=locked \
    export CARGO_TARGET_DIR=/target RUSTC_WORKSPACE_WRAPPER=/quire/scripts/compile-ours.sh ROCKSDB_LIB_DIR=/target/rocksdb ROCKSDB_STATIC=1 \
    && scripts/rocksdb.sh "$ROCKSDB_LIB_DIR" \
    && cargo build --release --workspace --locked --bin quire \
    && install -D --strip /target/release/quire /out/quire

FROM debian:bookworm-slim
# libstdc++ for RocksDB, curl for the health check
RUN apt-get update \
    && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends ca-certificates curl libstdc++6 \
    && rm -rf /var/lib/apt/lists/* \
    && useradd --system --uid 7101 --user-group --home-dir /var/lib/quire --create-home quire \
    # for certificates of nodes: an empty volume takes over whose it is
    && install -d -o quire -g quire /certs
COPY --from=build /out/quire /usr/local/bin/quire
USER 7101:7101
WORKDIR /var/lib/quire
# Settings by their flags' names: what is given on the command line goes before them.
ENV QUIRE_HTTP=0.0.0.0:8080 \
    QUIRE_DATA_DIR=/var/lib/quire/data \
    QUIRE_CACHE_DIR=/var/lib/quire/cache
VOLUME /var/lib/quire
# Postgres; storage nodes; page servers; /metrics, /healthz, /readyz
EXPOSE 5433 7101 7201 8080
HEALTHCHECK --interval=10s --timeout=5s --start-period=60s --retries=3 \
    CMD curl -fsS -o /dev/null http://127.0.0.1:8080/healthz || exit 1
STOPSIGNAL SIGTERM
ENTRYPOINT ["quire"]
CMD ["--help"]
