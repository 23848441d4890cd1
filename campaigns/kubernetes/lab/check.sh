#!/bin/bash
# check.sh STATE_DIR
# Prints why the lab cannot run on this host, or nothing if it can.
. "$(dirname "$0")/common.sh" "$@"
obstacle
