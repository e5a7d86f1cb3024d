# The image holds one static binary, the CA certificates and an unprivileged user. Build it in the repository's
# root:
#
#   docker build -f deploy/Dockerfile -t weir .
#
# With --target ffmpeg, it is based on Debian and has ffmpeg, which converts audio and makes snapshots.
FROM golang:1.26-trixie AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
# If VERSION is empty, the version comes from the Git checkout.
ARG VERSION=
RUN CGO_ENABLED=0 go build -trimpath -ldflags "-s -w -X main.version=$VERSION" -o /weir ./cmd/weir

FROM debian:trixie-slim AS ffmpeg
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates ffmpeg \
    && rm -rf /var/lib/apt/lists/* && useradd --uid 65532 --create-home nonroot
USER 65532
WORKDIR /home/nonroot
# The rest is as in the default image below.
COPY --from=build /weir /weir
COPY LICENSE NOTICE /usr/share/doc/weir/
EXPOSE 8554 8080 8000-8001/udp 9090 8322 8443
HEALTHCHECK --interval=5s --timeout=3s --start-period=2s --retries=2 CMD ["/weir", "check"]
STOPSIGNAL SIGTERM
ENTRYPOINT ["/weir"]

FROM gcr.io/distroless/static-debian13:nonroot
COPY --from=build /weir /weir
COPY LICENSE NOTICE /usr/share/doc/weir/
# RTSP, HTTP, RTP and RTCP, and the admin API; RTSPS and HTTPS if enabled.
EXPOSE 8554 8080 8000-8001/udp 9090 8322 8443
# Configure through the environment (WEIR_ORIGIN for -origin). The health check reads it too, and so finds the admin
# API at any address.
HEALTHCHECK --interval=5s --timeout=3s --start-period=2s --retries=2 CMD ["/weir", "check"]
# SIGTERM starts a drain. The stop timeout of Docker or the orchestrator must exceed WEIR_DRAIN_DELAY plus
# WEIR_DRAIN_TIMEOUT.
STOPSIGNAL SIGTERM
ENTRYPOINT ["/weir"]
