# The Holdfast server and the holdfast command. Build from the repository root:
#   docker build --file ops/docker/Dockerfile --tag holdfast .
ARG BASE_IMAGE=docker.io/library/node:26-bookworm-slim

# Every command runs on the builder's architecture, so an image for another one needs no emulator.
FROM --platform=$BUILDPLATFORM $BASE_IMAGE AS build
RUN apt-get update && apt-get install --yes --no-install-recommends ca-certificates
WORKDIR /source
COPY . .
RUN npm ci --ignore-scripts && scripts/packaging/pack /packages && rm -rf node_modules
RUN install_for() { npm install --global --ignore-scripts --prefix "/installed/$1" --cpu "$2" /packages/holdfast-server-*.tgz \
  /packages/holdfast-client-*.tgz; } && install_for amd64 x64 && install_for arm64 arm64 && mkdir /empty

FROM $BASE_IMAGE
ARG TARGETARCH
# PostgreSQL's sslrootcert=system needs the system's certificate authorities.
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build /installed/$TARGETARCH /usr/local
COPY --from=build --chown=1000 /empty /data
COPY ops/docker/health-check.cjs /usr/local/lib/holdfast-health-check.cjs
HEALTHCHECK --interval=10s --timeout=5s --start-period=30s CMD ["node", "/usr/local/lib/holdfast-health-check.cjs"]
# A numeric user lets Kubernetes verify runAsNonRoot. The embedded store uses /data/.holdfast.
USER 1000
WORKDIR /data
VOLUME /data
EXPOSE 7420 7421 7422
# Without the flag, V8 discards optimised code while the server is idle. NODE_OPTIONS does not accept it.
ENTRYPOINT ["node", "--no-memory-reducer", "/usr/local/bin/holdfast-server"]
