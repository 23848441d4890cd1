#!/bin/bash
# Gives an engine that reaches no registry a stand-in for the Dockerfile's base image.
set -euo pipefail
cd "$(dirname "$0")/../.."
tag=$(sed -n 's/^ARG NODE_IMAGE=//p' Dockerfile)
docker image inspect "$tag" >/dev/null 2>&1 && exit
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
bash campaigns/kubernetes/lab/base-root.sh "$work"
tar -C "$work/root" --numeric-owner -c . | docker import \
  -c 'ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin' -c 'CMD ["node"]' - "$tag" >/dev/null
