#!/bin/bash
# load.sh STATE_DIR IMAGE.tar
# Loads an image in the format of `docker save` on every node.
. "$(dirname "$0")/common.sh" "$@"
image=${2:?missing IMAGE.tar} imports=()
for node in $(nodes); do
  on "$node" ctr --namespace k8s.io images import - <"$image" >/dev/null &
  imports+=($!)
done
for pid in "${imports[@]}"; do wait "$pid"; done
