# Works on the volume of a stopped node: sh -c SCRIPT maintenance STEP [ARGUMENTS OF balsa restore]
set -eu
step=$1
shift

has_data() { [ -n "`ls -A "$BALSA_DATA" 2>/dev/null`" ]; }

# A node that was waiting to join has files, but no identity.
has_identity() { [ -e "$BALSA_DATA/identity" ]; }

set_aside() {
  aside=$BALSA_DATA.before-`date -u +%Y%m%dT%H%M%SZ`
  mv "$BALSA_DATA" "$aside"
  sync
  echo "$BALSA_ID: moved the old data to $aside"
}

case $step in
inspect)
  # Damage is a finding, and must not keep the other volumes from being inspected.
  if has_identity; then
    echo "$BALSA_ID:"
    balsa recover --data "$BALSA_DATA" --force-new-cluster || true
  else
    echo "$BALSA_ID has no data to recover from"
  fi
  ;;
recover)
  has_identity || { echo "$BALSA_ID has no data to recover from: choose another node" >&2; exit 1; }
  balsa recover --data "$BALSA_DATA" --force-new-cluster --yes
  ;;
restore)
  # The old data stays in place until the restore has succeeded.
  new=$BALSA_DATA.restoring
  rm -rf "$new"
  # The text output would advise starting the node by hand.
  balsa restore "$@" --json --node "$BALSA_ID" --members "$BALSA_ID" --data "$new" --cluster-name "$RESTORED_NAME"
  # This gives the cluster a random id and frees it from the founders in BALSA_PEERS.
  balsa recover --data "$new" --force-new-cluster --yes >/dev/null
  if has_data; then set_aside; fi
  mv -T "$new" "$BALSA_DATA"
  sync
  ;;
clear)
  if has_data; then set_aside; fi
  ;;
esac
