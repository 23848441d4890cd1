#!/bin/sh
# The `balsa` of the Debian package. It has no variables of its own, because the command of `balsa lock` could inherit them.

# Every option before the command except --json takes a value.
command_of() {
  case $1 in
    --json | --*=* | --) shift && command_of "$@" ;;
    --*) [ $# -gt 2 ] && shift 2 && command_of "$@" ;;
    *) echo "$1" ;;
  esac
}

# NODE_OPTIONS is usually meant for an application and its own Node.js. node-options.ts has the same lists.
accepted_options() {
  name=$(command_of "$@")
  for word in $BALSA_SAVED_NODE_OPTIONS; do
    case $word in
      --use-openssl-ca | --use-system-ca) echo "$word" ;;
      --dns-result-order=ipv[46]first | --dns-result-order=verbatim) echo "$word" ;;
      --tls-cipher-list=*\"*) ;;
      --tls-min-v1.3 | --tls-cipher-list=?*) echo "$word" ;;
    esac
    case $name in serve | cluster | restore | archive | check) ;; *) continue ;; esac
    case $word in
      --max*= | --max*=*[!0-9]*) ;;
      --max[-_]old[-_]space[-_]size=* | --max[-_]old[-_]space[-_]size-percentage=*) echo "$word" ;;
      --inspect-port=* | --enable-source-maps) echo "$word" ;;
    esac
  done
}

# The program puts the variable back.
if [ -n "$NODE_OPTIONS" ]; then export BALSA_SAVED_NODE_OPTIONS="$NODE_OPTIONS" && unset NODE_OPTIONS; fi
set -f
if [ "$(command_of "$@")" = serve ]; then export MALLOC_ARENA_MAX="${MALLOC_ARENA_MAX:-2}"; fi

# The program is beside the real file, but hints name the link that the user ran. PATH may lack readlink.
BALSA_EXECUTABLE=$(command -p readlink -f -- "$0") || exit
set -- "${BALSA_EXECUTABLE%/*/*}/lib/balsa/node" --max-semi-space-size=8 --no-use-env-proxy $(accepted_options "$@") \
  "${BALSA_EXECUTABLE%/*/*}/lib/balsa/dist/cli/main.js" "$@"
case $0 in /*) BALSA_EXECUTABLE=$0 ;; *) BALSA_EXECUTABLE=$PWD/$0 ;; esac
export BALSA_EXECUTABLE
exec "$@"
