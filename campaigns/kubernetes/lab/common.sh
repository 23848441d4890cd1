# Sourced by the lab's scripts, with their arguments. The first argument is always STATE_DIR.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
state=$(realpath -m "${1:?usage: $(sed -n '2s/^# //p' "$0")}")
tools=${TOOLS:-${TMPDIR:-/tmp}/kube-lab-tools} # Downloads and built images. Shared by all labs.
bin=$tools/env/bin
base_layer=$tools/node-trixie-layer.tar
base_path=PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
lab=kube-lab-$(cksum <<<"$state" | cut -d' ' -f1) # The name of the lab's cgroup and network namespaces.
plane=10.77.0.1                                   # API server and DNS. nodeN is 10.77.0.(10+N), its pods 10.244.N.x.

fail() { echo "$*" >&2; exit 1; }
kubectl() { "$state/bin/kubectl" "$@"; }
nodes() { seq -f node%g "$(cat "$state/nodes")"; }

need_debian() { # PACKAGE...
  dpkg -s "$@" 2>/dev/null | grep -c '^Status: install ok installed' | grep -qx $# && return
  apt-get -o DPkg::Lock::Timeout=300 update -qq
  DEBIAN_FRONTEND=noninteractive apt-get -o DPkg::Lock::Timeout=300 install -y -qq --no-install-recommends "$@" >/dev/null
}

await() { # WHAT COMMAND...
  local what=$1 end=$((SECONDS + 240))
  shift
  until "$@" >/dev/null 2>&1; do
    [ $SECONDS -lt $end ] || fail "$what: timed out after four minutes; see $state/*/log"
    sleep 1
  done
}

# The mounted cgroup v1 hierarchies, one per line.
hierarchies() { awk '$3 == "cgroup" { print $2 }' /proc/mounts; }

make_cgroup() { # PATH, whose parent exists
  local root file
  for root in $(hierarchies); do
    mkdir -p "$root/$1"
    for file in cpuset.cpus cpuset.mems; do
      [ ! -f "$root/$1/$file" ] || cat "$root/$1/../$file" >"$root/$1/$file"
    done
  done
}

processes_of() { find "/sys/fs/cgroup/pids/$lab/$1" -name cgroup.procs -exec cat {} + 2>/dev/null || true; }
is_off() { [ -z "$(processes_of "$1")" ]; }

# A machine is a process tree with its own cgroup and namespaces. See boot.sh.
power_on() { # MACHINE
  is_off "$1" || return 0
  make_cgroup "$lab/$1"
  mkdir -p "$state/$1"/{lib,log}
  (
    for root in $(hierarchies); do echo $BASHPID >"$root/$lab/$1/cgroup.procs"; done
    echo $BASHPID >"$state/$1/pid"
    exec env -i PATH="$bin:/usr/sbin:/usr/bin:/sbin:/bin" setsid nsenter --net="/run/netns/$lab-$1" \
      unshare --mount --uts --ipc --cgroup --pid --fork --mount-proc "$here/boot.sh" "$state" "$1"
  ) >>"$state/$1/log/boot.log" 2>&1 </dev/null &
  disown
}

# The machine's cgroup contains only processes that the lab started.
power_off() { # MACHINE
  local pids root
  pids=$(processes_of "$1")
  [ -z "$pids" ] || kill -9 $pids 2>/dev/null || true
  await "stopping $1" is_off "$1"
  for root in $(hierarchies); do
    [ ! -d "$root/$lab/$1" ] || await "removing the cgroup of $1" find "$root/$lab/$1" -depth -type d -delete
  done
}

on() { # MACHINE COMMAND...
  local pid init
  pid=$(cat "$state/$1/pid")
  shift
  init=$(pgrep -P "$pid") || return 1
  nsenter --target "$init" --mount --uts --ipc --net --pid "$@"
}

pack_layer() { tar -C "$1" --numeric-owner -cf "$2.$$" . && mv "$2.$$" "$2"; } # DIRECTORY FILE

# Writes an image in the format of `docker save`.
pack_image() { # FILE TAG CONFIG_JSON LAYER...
  local file=$1 tag=$2 config=$3 work layer hash names='' ids='' history=''
  shift 3
  work=$(mktemp -d)
  for layer; do
    hash=$(openssl dgst -sha256 -r "$layer" | cut -d' ' -f1)
    ln -s "$layer" "$work/$hash.tar"
    names+=",\"$hash.tar\"" ids+=",\"sha256:$hash\"" history+=',{}'
  done
  printf '{"architecture":"%s","os":"linux","config":%s,"history":[%s],"rootfs":{"type":"layers","diff_ids":[%s]}}' \
    "$(dpkg --print-architecture)" "$config" "${history#,}" "${ids#,}" >"$work/config.json"
  printf '[{"Config":"config.json","RepoTags":["%s"],"Layers":[%s]}]' "$tag" "${names#,}" >"$work/manifest.json"
  (cd "$work" && tar --dereference -cf "$file.$$" -- *)
  mv "$file.$$" "$file"
  rm -r "$work"
}

# Prints why the lab cannot run here, or nothing if it can.
obstacle() {
  local program
  [ "$(uname -sm)" = 'Linux x86_64' ] || { echo 'the lab needs Linux on x86-64'; return; }
  [ "$(id -u)" = 0 ] || { echo 'the lab needs root'; return; }
  grep -qs '^VERSION_CODENAME=bookworm' /etc/os-release || { echo 'the lab needs Debian 12'; return; }
  [ -w /sys/fs/cgroup/pids/cgroup.procs ] || { echo 'the lab needs writable cgroup v1 hierarchies'; return; }
  unshare --mount --net --pid --cgroup --fork --mount-proc true 2>/dev/null ||
    { echo 'the lab needs permission to create namespaces'; return; }
  for program in micromamba npm; do
    command -v "$program" >/dev/null || { echo "the lab needs $program on the PATH"; return; }
  done
}
