# An image of the server, on Debian. The build context is the root of the repository:
#
#     docker build -f deploy/compose/Dockerfile -t quorate .
#
# The profile `release` compiles in minutes. `--build-arg PROFILE=dist` takes most of an hour and
# gives the speed of a published program.

# Everything except the program. If the program was compiled elsewhere, this stage is enough.
FROM debian:bookworm-slim AS base
# Volumes that are first mounted here get the same owner.
RUN install -d -m 700 -o 10001 -g 10001 /var/lib/quorate /etc/quorate
USER 10001:10001
# A member without a setting for its data directory creates one here.
WORKDIR /var/lib/quorate
VOLUME /var/lib/quorate
EXPOSE 2379 2380
ENTRYPOINT ["/usr/local/bin/quorate"]

FROM rust:1.95-bookworm AS build
ARG PROFILE=release
WORKDIR /source
COPY . .
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/source/target \
    cargo build --profile "$PROFILE" --locked --package quorate \
    && install -D -m 755 --strip "target/$PROFILE/quorate" /out/quorate

FROM base
# The CA certificates that the program trusts when it requests the keys of token issuers.
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build /out/quorate /usr/local/bin/
