#!/usr/bin/env bash
# record.sh ENDPOINT FILE: fills a new etcd, and saves the snapshot that test/api/etcd/snapshot-restore.slow.test.ts reads.
set -euo pipefail
ctl=(etcdctl --endpoints "$1" --command-timeout 30s)
lease=$("${ctl[@]}" lease grant 3600 | cut -d ' ' -f 2)
"${ctl[@]}" put a 1
"${ctl[@]}" put a 2
"${ctl[@]}" put gone x
"${ctl[@]}" compact --physical 3
"${ctl[@]}" put a 3
"${ctl[@]}" del gone
"${ctl[@]}" put leased x --lease "$lease"
"${ctl[@]}" put large "$(printf '%020000d' 0)"
{ echo; seq -f 'put many/%g x' 100; echo; echo; } | "${ctl[@]}" txn
"${ctl[@]}" role add root
"${ctl[@]}" role add reader
"${ctl[@]}" role grant-permission reader read many/ --prefix
"${ctl[@]}" user add root:old
"${ctl[@]}" user grant-role root root
"${ctl[@]}" user add ann:old
"${ctl[@]}" user grant-role ann reader
"${ctl[@]}" auth enable
"${ctl[@]}" --user root:old snapshot save "$2"
gzip -9n "$2"
