#!/bin/bash
# boot.sh STATE_DIR MACHINE
# The init process of a lab machine. power_on in common.sh starts it in new namespaces.
set -euo pipefail
[ $$ = 1 ] || { echo "do not run this script directly: use machine.sh" >&2; exit 1; }
state=$1 name=$2
own=$state/$name pki=$state/pki
start() { "$@" >>"$own/log/$1.log" 2>&1 & }

# These mounts are private, so that the machine sees only its own network devices and cgroups.
hostname "$name"
cgroups=$(awk '$3 == "cgroup" { print $2, $4 }' /proc/mounts)
umount --lazy /sys
mount -t sysfs sysfs /sys
mount -t tmpfs tmpfs /sys/fs/cgroup
while read -r directory options; do
  mkdir "$directory"
  mount -t cgroup -o "$options" cgroup "$directory"
done <<<"$cgroups"
mount --bind "$state/resolv.conf" /etc/resolv.conf
mount -t tmpfs tmpfs /run
mount --bind "$own/lib" /var/lib
mount --bind "$own/log" /var/log

if [ "$name" = plane ]; then
  start etcd --data-dir /var/lib/etcd --unsafe-no-fsync --log-level warn
  start kube-apiserver --etcd-servers=http://127.0.0.1:2379 --advertise-address=10.77.0.1 \
    --service-cluster-ip-range=10.96.0.0/16 --authorization-mode=Node,RBAC --client-ca-file="$pki/ca.crt" \
    --tls-cert-file="$pki/apiserver.crt" --tls-private-key-file="$pki/apiserver.key" \
    --kubelet-client-certificate="$pki/admin.crt" --kubelet-client-key="$pki/admin.key" \
    --kubelet-preferred-address-types=InternalIP --service-account-issuer=https://kubernetes.default.svc \
    --service-account-key-file="$pki/accounts.key" --service-account-signing-key-file="$pki/accounts.key"
  until kubectl --kubeconfig "$pki/admin.conf" --cache-dir /run/cache get --raw /readyz >/dev/null 2>&1; do sleep 1; done
  start kube-controller-manager --kubeconfig="$pki/admin.conf" --leader-elect=false --secure-port=0 \
    --root-ca-file="$pki/ca.crt" --service-account-private-key-file="$pki/accounts.key" --flex-volume-plugin-dir=/run/flex
  start kube-scheduler --kubeconfig="$pki/admin.conf" --leader-elect=false --secure-port=0
  start coredns -conf "$own/Corefile"
else
  # The kubelet would change these for the whole host, so it gets read-only files with the values that it expects.
  for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
    kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
    file=$(mktemp -p /run)
    echo "${setting#*=}" >"$file"
    mount --bind -o ro "$file" "/proc/sys/${setting%=*}"
  done
  mount --make-rshared /
  start containerd --config "$own/containerd.toml"
  until [ -S /run/containerd/containerd.sock ]; do sleep 0.2; done
  start kubelet --config "$own/kubelet.yaml" --kubeconfig "$pki/$name.conf" --node-ip "10.77.0.$((10 + ${name#node}))"
  # The zeros keep kube-proxy from changing the host's connection tracking settings.
  start kube-proxy --kubeconfig "$pki/admin.conf" --proxy-mode iptables --cluster-cidr 10.244.0.0/16 --oom-score-adj 0 \
    --conntrack-max-per-core 0 --conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0
fi
wait
