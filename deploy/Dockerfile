# syntax=docker/dockerfile:1
# The broker's image. Build it in the root of the repository:
#
#   docker build --file deploy/Dockerfile --tag carillon .
#
# It contains the binary, public authorities, and sh, cat, grep, sleep and stat with their libraries. It has no package manager.
# The binary is the dynamic one, because these programs need glibc anyway.

FROM docker.io/library/rust:1.100-bookworm AS build
WORKDIR /build
COPY . .
RUN cargo build --profile dist --locked --package carillon --bin carillon \
    && deploy/image/rootfs.sh target/dist/carillon /image

FROM scratch
COPY --from=build /image/ /
# Use the number, not the name: Kubernetes needs it to check runAsNonRoot.
USER 65532:65532
WORKDIR /
# Mount a volume at /var/lib/carillon. The image declares none, because some platforms reject that.
ENV CARILLON_DATA_DIR=/var/lib/carillon/data PATH=/usr/local/bin:/bin
# Clients, admin port, other nodes.
EXPOSE 6379/tcp 9379/tcp 7379/udp
# For Docker; Kubernetes has its own probes. Fails if the node does not answer, but not if it is out of the view.
HEALTHCHECK --interval=10s --timeout=6s --start-period=30s --retries=6 \
    CMD ["/usr/local/bin/carillon", "status", "--json"]
ENTRYPOINT ["/usr/local/bin/docker-entrypoint.sh"]
CMD ["redis-server"]
