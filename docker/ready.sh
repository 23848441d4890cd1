#!/bin/sh
# Exits with 0 if the node at HOST:PORT is ready (default: the one in this container). Otherwise, prints the reason.
# Docker runs this every two seconds, which is too often to start Node.js each time. So bash requests /readyz, from the
# health address if there is one. The script falls back to the CLI only if the response is unusable, as on a TLS port.

# Both wildcards accept IPv4, whereas ::1 is missing where IPv6 is turned off.
reach() {
  case $1 in
    '[::]:'* | 0.0.0.0:*) address=127.0.0.1:${1##*:} ;;
    *) address=$1 ;;
  esac
}
reach "${1:-${BALSA_LISTEN:-127.0.0.1:7001}}"
node=$address
reach "${BALSA_HEALTH_LISTEN:-$node}"
host=${address%:*}
host=${host#[}
ask='exec 3<>"/dev/tcp/$0/$1" || exit 1
  printf "GET /readyz HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n" >&3
  read -rt 1 status <&3
  [[ $status != "HTTP/1.1 200 "* ]] || exit 0
  [[ $status == "HTTP/1.1 503 "* ]] || exit 127
  while read -rt 1 line <&3; do [[ $line != "["* ]] || echo "$line"; done
  exit 1'
bash --norc -c "$ask" "${host%]}" "${address##*:}" 2>&1
code=$?
[ $code = 127 ] || exit $code
exec balsa health --endpoints "$node" --timeout 2s
