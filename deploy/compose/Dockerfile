# Builds a Debian-based Quorate server image. Run this from the repository root:
#
#     docker build -f deploy/compose/Dockerfile -t quorate .
#
# The default `release` profile builds in a few minutes. For a faster binary, add
# `--build-arg PROFILE=dist`, which takes much longer to build and needs 13 GiB of memory.

# The runtime environment, without the binary. If you already have a binary, you only need this
# stage. Keep its paths the same as in deploy/image.sh, so that a volume works with either image.
FROM debian:bookworm-slim AS base
# New volumes mounted at these paths inherit their ownership.
RUN install -d -m 700 -o 10001 -g 10001 /data /etc/quorate
USER 10001:10001
# Unless you configure a data directory, the member creates one here.
WORKDIR /data
VOLUME /data
EXPOSE 2379 2380
ENTRYPOINT ["/usr/local/bin/quorate"]

FROM rust:1.100-bookworm AS build
ARG PROFILE=release
WORKDIR /source
COPY . .
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/source/target \
    cargo build --profile "$PROFILE" --locked --package quorate --no-default-features \
    && install -D -m 755 --strip "target/$PROFILE/quorate" /out/quorate

FROM base
# Root CA certificates, used to verify token issuers when fetching their signing keys.
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build /out/quorate /usr/local/bin/
