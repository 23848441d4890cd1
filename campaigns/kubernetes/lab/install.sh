#!/bin/bash
# install.sh STATE_DIR
# Installs what the lab needs from Debian and conda-forge, and builds the pause image and the base layer.
# up.sh calls it.
. "$(dirname "$0")/common.sh" "$@"
version=${KUBERNETES:-1.34}
mkdir -p "$tools"
exec 9>"$tools/install.lock"
flock 9
need_debian containerd runc containernetworking-plugins iptables iproute2 openssl procps gcc libc6-dev
[ -x "$bin/kubelet" ] || micromamba create -y -q -p "$tools/env" -c conda-forge \
  kubernetes-{server,node,client}="$version" kubernetes-helm etcd coredns >/dev/null

if [ ! -f "$tools/pause.tar" ]; then
  work=$(mktemp -d) root=$work/root
  mkdir -m 755 "$root"
  gcc -static -Os -s -o "$root/pause" -x c - <<'END'
#include <signal.h>
#include <unistd.h>
static void leave(int number) { _exit(0); }
int main(void) {
  signal(SIGINT, leave);
  signal(SIGTERM, leave);
  signal(SIGCHLD, SIG_IGN);
  for (;;) pause();
}
END
  pack_layer "$root" "$work/layer.tar"
  pack_image "$tools/pause.tar" localhost/pause:1 '{"User":"65535:65535","Entrypoint":["/pause"]}' "$work/layer.tar"
  rm -r "$work"
fi

if [ ! -f "$base_layer" ]; then
  work=$(mktemp -d)
  trap 'rm -rf "$work"' EXIT
  "$here/base-root.sh" "$work"
  pack_layer "$work/root" "$base_layer"
fi
