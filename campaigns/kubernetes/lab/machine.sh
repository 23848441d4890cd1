#!/bin/bash
# machine.sh STATE_DIR MACHINE off | on | run COMMAND...
# Cuts or restores the power of a machine (node1, node2, ... or plane), or runs a command on it.
. "$(dirname "$0")/common.sh" "$@"
[ -d "$state/${2:?missing MACHINE}/log" ] || fail "no such machine: $2"
# Unplugged first, so that the kernel cannot close the machine's connections gracefully.
cable() { [ "$1" = plane ] || ip -n "$lab-plane" link set "$1" "$2"; }
case ${3:-} in
  off) cable "$2" down; power_off "$2" ;;
  on) cable "$2" up; power_on "$2" ;;
  run) on "$2" "${@:4}" ;;
  *) fail "expected off, on or run" ;;
esac
