#!/bin/bash
# down.sh STATE_DIR
# Stops the lab, even if it only partly started, and deletes STATE_DIR with all volumes.
. "$(dirname "$0")/common.sh" "$@"
[ -f "$state/nodes" ] || exit 0
for machine in $(nodes) plane; do
  power_off "$machine"
  [ ! -e "/run/netns/$lab-$machine" ] || ip netns delete "$lab-$machine"
done
for root in $(hierarchies); do [ ! -d "$root/$lab" ] || rmdir "$root/$lab"; done
rm -rf --one-file-system "$state"
