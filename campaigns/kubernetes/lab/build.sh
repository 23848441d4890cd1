#!/bin/bash
# build.sh STATE_DIR SOURCE_DIR [TAG]
# Builds the Dockerfile in SOURCE_DIR as TAG (balsa:0.1.0) and loads it into the lab. pack.sh is much faster.
# The build runs outside the lab, because `npm ci` needs the network. The base image is a stand-in, so nothing is pulled.
. "$(dirname "$0")/common.sh" "$@"
source=${2:?missing SOURCE_DIR} tag=${3:-balsa:0.1.0}
base=localhost/node:stand-in
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
need_debian buildah runc
# A private mount namespace removes buildah's mounts even after a failure.
buildah() { unshare --mount buildah --root "$tools/buildah" --runroot "$tools/buildah-run" --storage-driver overlay "$@"; }

if ! buildah inspect --type image "$base" >/dev/null 2>&1; then
  pack_image "$work/base.tar" "$base" "{\"Env\":[\"$base_path\"],\"Cmd\":[\"node\"]}" "$base_layer"
  buildah pull --quiet "docker-archive:$work/base.tar" >/dev/null
fi
# buildah's default limits are higher than a process without CAP_SYS_RESOURCE may set.
buildah build --quiet --layers --format docker --pull-never --isolation chroot --tag "localhost/$tag" \
  --build-arg "NODE_IMAGE=$base" --ulimit "nofile=$(ulimit -Hn)" --ulimit nproc=8192 "$source" >/dev/null
buildah push --quiet "localhost/$tag" "docker-archive:$work/image.tar:$tag"
"$here/load.sh" "$state" "$work/image.tar"
