# One server with the embedded store, for development:
#   docker compose --file ops/docker/compose.single.yaml up --build
# It has no TLS and no authentication, so its ports are published on loopback only.
name: holdfast-single

services:
  holdfast:
    build:
      context: ../..
      dockerfile: ops/docker/Dockerfile
    environment:
      HOLDFAST_LISTEN: 0.0.0.0:7420
      HOLDFAST_HTTP_LISTEN: 0.0.0.0:7422
      # Lets other containers call the HTTP API by the service's name.
      HOLDFAST_HTTP_HOSTS: holdfast
      HOLDFAST_INSECURE: "true"
      # Keep this only together with the volume below: a new store has forgotten all locks and payments.
      HOLDFAST_CREATE_STORE: "true"
    ports:
      - 127.0.0.1:7420:7420
      - 127.0.0.1:7422:7422
    volumes:
      - data:/data
    restart: unless-stopped

volumes:
  data:
