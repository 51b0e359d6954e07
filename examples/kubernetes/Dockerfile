# The image for esker.yaml: the command `esker`, and what its scripts need: kubectl, jq and a shell. At the top of a clone:
#
#   docker build -f examples/kubernetes/Dockerfile -t esker .
FROM rust:1.100-slim-trixie AS build
COPY . /esker
RUN cargo install --path /esker/src/server --locked --features s3

FROM registry.k8s.io/kubectl:v1.34.3 AS kubectl

FROM debian:trixie-slim
RUN apt-get update && apt-get install -y --no-install-recommends jq ca-certificates && rm -r /var/lib/apt/lists
COPY --from=kubectl /bin/kubectl /usr/local/bin/
COPY --from=build /usr/local/cargo/bin/esker /usr/local/bin/
USER 10001:10001
ENTRYPOINT ["esker"]
