#!/bin/sh
# The `balsa` of the Debian package. It has no variables of its own, because the command of `balsa lock` could inherit them.

# Every option before the command except --json takes a value.
is_serve() {
  case $1 in
    --json | --*=* | --) shift && is_serve "$@" ;;
    --*) [ $# -gt 2 ] && shift 2 && is_serve "$@" ;;
    *) [ "$1" = serve ] ;;
  esac
}

if is_serve "$@"; then export MALLOC_ARENA_MAX="${MALLOC_ARENA_MAX:-2}"; fi

# The program is beside the real file, but hints name the link that the user ran. PATH may lack readlink.
BALSA_EXECUTABLE=$(command -p readlink -f -- "$0") || exit
set -- "${BALSA_EXECUTABLE%/*/*}/lib/balsa/node" --max-semi-space-size=8 \
  "${BALSA_EXECUTABLE%/*/*}/lib/balsa/dist/cli/main.js" "$@"
case $0 in /*) BALSA_EXECUTABLE=$0 ;; *) BALSA_EXECUTABLE=$PWD/$0 ;; esac
export BALSA_EXECUTABLE
exec "$@"
