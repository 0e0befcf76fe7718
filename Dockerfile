# Build with `docker build -t pyetcd .`. See docs/guides/deployment.md#docker.
FROM python:3.13-slim-trixie AS build
RUN apt-get update && apt-get install -y --no-install-recommends cargo gcc libc6-dev
COPY . /source
# The mypyc build takes a few more minutes and uses about a third less CPU: docker build --build-arg PYETCD_COMPILED=1
ARG PYETCD_COMPILED=
# The commit that `pyetcd version` prints: docker build --build-arg PYETCD_COMMIT=$(git rev-parse HEAD)
ARG PYETCD_COMMIT=
RUN PYETCD_ENGINE=required pip wheel --wheel-dir /wheels "/source[buckets]"

FROM python:3.13-slim-trixie
RUN --mount=type=bind,from=build,source=/wheels,target=/wheels \
    pip install --no-cache-dir --no-index --find-links /wheels "pyetcd-server[buckets]"
COPY --chmod=755 tools/image.sh /usr/local/bin/start-pyetcd
# The user ID is numeric, so that Kubernetes can verify that the user is not root.
RUN useradd --uid 10001 --no-create-home pyetcd && install --directory --owner=pyetcd --group=pyetcd --mode=700 /data
USER 10001:10001
VOLUME /data
EXPOSE 2379
# There is no HEALTHCHECK, because the port and TLS depend on the flags. A wrong check would mark healthy servers as unhealthy.
ENTRYPOINT ["start-pyetcd", "--data-dir=/data", "--listen-client-urls=http://0.0.0.0:2379", "--advertise-client-urls=http://127.0.0.1:2379"]
