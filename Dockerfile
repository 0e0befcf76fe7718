# Build with `docker build -t pyetcd .`. See docs/guides/deployment.md#build-an-image.
FROM python:3.14-slim-trixie AS build
RUN apt-get update && apt-get install -y --no-install-recommends gcc libc6-dev
# Debian's Rust is too old for the Raft extension.
ENV RUSTUP_HOME=/usr/local/rustup CARGO_HOME=/usr/local/cargo PATH=/usr/local/cargo/bin:$PATH
COPY --from=rust:1.100-slim-trixie /usr/local/rustup /usr/local/rustup
COPY --from=rust:1.100-slim-trixie /usr/local/cargo /usr/local/cargo
COPY . /source
# The mypyc build takes a few minutes. To skip it: docker build --build-arg PYETCD_COMPILED=0
ARG PYETCD_COMPILED=1
# The commit that `pyetcd version` prints: docker build --build-arg PYETCD_COMMIT=$(git rev-parse HEAD)
ARG PYETCD_COMMIT=
RUN PYETCD_ENGINE=required pip wheel --wheel-dir /wheels "/source[buckets]"

# Upstream's etcdctl and etcdutl, at the versions that the tests use.
FROM golang:1.26-trixie AS tools
WORKDIR /peers
COPY peers/go.mod peers/go.sum ./
RUN CGO_ENABLED=0 go build -trimpath -ldflags=-s -o /tools/ go.etcd.io/etcd/etcdctl/v3 go.etcd.io/etcd/etcdutl/v3

FROM python:3.14-slim-trixie AS programs
RUN --mount=type=bind,from=build,source=/wheels,target=/wheels \
    pip install --no-cache-dir --no-index --find-links /wheels "pyetcd-server[buckets]"
RUN ln -s pyetcd /usr/local/bin/etcd
COPY --from=tools /tools/etcdctl /tools/etcdutl /usr/local/bin/
EXPOSE 2379 2380

# A replacement for etcd's own image: docker build --target etcd -t pyetcd-etcd .
# It runs as root and has no entry point, because kubeadm, Helm charts and operators expect that.
FROM programs AS etcd
WORKDIR /var/lib/etcd
CMD ["/usr/local/bin/etcd"]

FROM programs
COPY --chmod=755 tools/image.sh /usr/local/bin/start-pyetcd
# The user ID is numeric, so that Kubernetes can verify that the user is not root.
RUN useradd --uid 10001 --no-create-home pyetcd && install --directory --owner=pyetcd --group=pyetcd --mode=700 /data
USER 10001:10001
VOLUME /data
# A configuration file overrides all flags. Without `data-dir`, the server then writes to NAME.etcd in this directory.
WORKDIR /data
# There is no HEALTHCHECK, because the port and TLS depend on the flags. A wrong check would mark healthy servers as unhealthy.
ENTRYPOINT ["start-pyetcd", "--data-dir=/data", "--listen-client-urls=http://0.0.0.0:2379", "--advertise-client-urls=http://127.0.0.1:2379"]
