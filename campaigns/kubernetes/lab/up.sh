#!/bin/bash
# up.sh STATE_DIR
# Starts Kubernetes with real kubelets and pods on this machine, in network namespaces without a route to the outside.
#
# NODES    number of worker machines                   (3)
# DNS_TTL  CoreDNS cache time in seconds, at least 1   (5)
# MEMORY   memory limit for the whole lab              (12G)
. "$(dirname "$0")/common.sh" "$@"
reason=$(obstacle)
[ -z "$reason" ] || fail "$reason"
[ -z "$(ls -A "$state" 2>/dev/null)" ] || fail "$state is not empty; if it is a lab, stop it with down.sh"
"$here/install.sh" "$state"
mkdir -p "$state"/{bin,pki,plane}
echo "${NODES:-3}" >"$state/nodes"
echo "nameserver $plane" >"$state/resolv.conf"

# ---- certificates ----
cd "$state/pki"
new_key=(-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 30)
openssl req -x509 "${new_key[@]}" -subj /CN=kube-lab -keyout ca.key -out ca.crt 2>/dev/null
openssl genrsa -out accounts.key 2048 2>/dev/null
identity() { # NAME SUBJECT [NAMES]
  openssl req -x509 "${new_key[@]}" -CA ca.crt -CAkey ca.key -subj "$2" -keyout "$1.key" -out "$1.crt" \
    -addext basicConstraints=CA:FALSE -addext extendedKeyUsage=serverAuth,clientAuth ${3:+-addext subjectAltName=$3} 2>/dev/null
  cat >"$1.conf" <<END
apiVersion: v1
kind: Config
clusters: [{ name: lab, cluster: { server: "https://$plane:6443", certificate-authority: $PWD/ca.crt } }]
users: [{ name: lab, user: { client-certificate: $PWD/$1.crt, client-key: $PWD/$1.key } }]
contexts: [{ name: lab, context: { cluster: lab, user: lab } }]
current-context: lab
END
}
identity apiserver /CN=kube-apiserver "IP:$plane,IP:10.96.0.1,DNS:kubernetes.default.svc"
identity admin /O=system:masters/CN=admin
for node in $(nodes); do identity "$node" "/O=system:nodes/CN=system:node:$node"; done
for client in kubectl helm; do
  cat >"$state/bin/$client" <<END
#!/bin/sh
export KUBECONFIG=$state/pki/admin.conf KUBECACHEDIR=$state/cache NO_PROXY='*'
exec nsenter --net=/run/netns/$lab-plane $bin/$client "\$@"
END
  chmod +x "$state/bin/$client"
done

# ---- network: one switch, no default route, nothing in the host's namespace ----
ip netns add "$lab-plane"
ip -n "$lab-plane" -batch - <<END
link set lo up
link add switch address 02:00:00:00:77:01 type bridge
address add $plane/24 dev switch
link set switch up
END
for node in $(nodes); do
  n=${node#node}
  ip netns add "$lab-$node"
  ip -n "$lab-plane" -batch - <<END
link add $node type veth peer name eth0 netns $lab-$node
link set $node master switch up
route add 10.244.$n.0/24 via 10.77.0.$((10 + n))
END
  ip -n "$lab-$node" -batch - <<END
link set lo up
address add 10.77.0.$((10 + n))/24 dev eth0
link set eth0 up
route add 10.96.0.0/16 dev eth0
$(for m in $(seq "$(cat "$state/nodes")"); do [ "$m" = "$n" ] || echo "route add 10.244.$m.0/24 via 10.77.0.$((10 + m))"; done)
END
  nsenter --net="/run/netns/$lab-$node" sysctl -qw net.ipv4.ip_forward=1
done

# ---- settings ----
cat >"$state/plane/Corefile" <<END
cluster.local {
  bind $plane
  errors
  kubernetes cluster.local {
    kubeconfig $state/pki/admin.conf
    ttl ${DNS_TTL:-5}
  }
  cache ${DNS_TTL:-5}
}
. {
  bind $plane
  template ANY ANY {
    rcode NXDOMAIN
  }
}
END
for node in $(nodes); do
  mkdir -p "$state/$node"/cni "$state/$node"/lib/volumes/{1..20}
  cat >"$state/$node/cni/pods.conflist" <<END
{ "cniVersion": "1.0.0", "name": "pods", "plugins": [{ "type": "bridge", "bridge": "pods", "isDefaultGateway": true,
  "hairpinMode": true, "ipam": { "type": "host-local", "subnet": "10.244.${node#node}.0/24" } }] }
END
  cat >"$state/$node/containerd.toml" <<END
version = 2
[plugins."io.containerd.internal.v1.opt"]
path = "/var/lib/containerd-opt"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/pause:1"
# Without CAP_SYS_RESOURCE, no container can get a lower OOM score than containerd has.
restrict_oom_score_adj = true
[plugins."io.containerd.grpc.v1.cri".cni]
bin_dir = "/usr/lib/cni"
conf_dir = "$state/$node/cni"
END
  cat >"$state/$node/kubelet.yaml" <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: { x509: { clientCAFile: $state/pki/ca.crt } }
clusterDNS: [$plane]
clusterDomain: cluster.local
resolvConf: ""
cgroupDriver: cgroupfs
failCgroupV1: false
failSwapOn: false
protectKernelDefaults: true
oomScoreAdj: 0
maxOpenFiles: $(ulimit -Hn)
volumePluginDir: /var/lib/kubelet/plugins-flex
# Ignore disk pressure: the disk is the host's, and a garbage-collected image could not be pulled again.
evictionHard: { memory.available: 100Mi }
imageGCHighThresholdPercent: 100
END
done

# ---- machines ----
make_cgroup "$lab"
echo "${MEMORY:-12G}" >"/sys/fs/cgroup/memory/$lab/memory.limit_in_bytes"
echo 4096 >"/sys/fs/cgroup/cpu/$lab/cpu.shares" # By default, the whole lab would get the CPU share of one process.
power_on plane
await "starting the API server" kubectl get --raw /readyz
for node in $(nodes); do power_on "$node"; done
for node in $(nodes); do await "starting containerd on $node" on "$node" ctr version; done
"$here/load.sh" "$state" "$tools/pause.tar"

# ---- volumes: twenty directories per machine, each usable for one claim ----
{
  echo '{ "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "provisioner": "kubernetes.io/no-provisioner",
    "metadata": { "name": "local", "annotations": { "storageclass.kubernetes.io/is-default-class": "true" } },
    "volumeBindingMode": "WaitForFirstConsumer" }'
  for node in $(nodes); do
    for i in {1..20}; do
      cat <<END
{ "apiVersion": "v1", "kind": "PersistentVolume", "metadata": { "name": "$node-$i" },
  "spec": { "storageClassName": "local", "capacity": { "storage": "100Gi" }, "accessModes": ["ReadWriteOnce"],
    "local": { "path": "/var/lib/volumes/$i" }, "nodeAffinity": { "required": { "nodeSelectorTerms": [
      { "matchExpressions": [{ "key": "kubernetes.io/hostname", "operator": "In", "values": ["$node"] }] }] } } } }
END
    done
  done
} | kubectl create --validate=false -f - >/dev/null
for node in $(nodes); do await "starting $node" kubectl wait --for=condition=Ready "node/$node" --timeout=10s; done
await "starting the controllers" kubectl get serviceaccount default
echo "export PATH=$state/bin:\$PATH"
