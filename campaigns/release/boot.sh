#!/bin/bash
# boot.sh DIRECTORY USR
# Becomes systemd, as the first process of new mount, PID, network, UTS, IPC and cgroup namespaces. Its machine has
# a private, writable view of USR, no packages and no services. DIRECTORY is an empty mount point.
set -euo pipefail
[ $$ = 1 ] || { echo 'boot.sh needs its own namespaces' >&2; exit 2; }
mount -t tmpfs -o mode=755 none "$1"
cd "$1"
mkdir -p usr etc/systemd/system overlay/{upper,work} var/{lib/dpkg,cache,log,tmp} tmp run proc sys dev root home old
chmod 1777 tmp var/tmp
for name in bin sbin lib lib64; do ln -s "usr/$name" "$name"; done
mount -t overlay -o "lowerdir=$2,upperdir=overlay/upper,workdir=overlay/work" none usr
units=usr/lib/systemd/system
mount -t tmpfs -o mode=755 none $units
# A container's image has a policy, and a server has none.
rm -f usr/sbin/policy-rc.d

# systemd would tune the kernel if it could.
mount -t proc none proc
mount --bind -o ro proc/sys proc/sys
mount -t sysfs -o ro none sys
mount -t cgroup2 none sys/fs/cgroup
mount -t tmpfs -o mode=755 none dev
mkdir dev/pts dev/shm
mount -t devpts -o newinstance,ptmxmode=666 none dev/pts
ln -s pts/ptmx dev/ptmx
cp -a /dev/{null,zero,full,random,urandom,tty} dev/

echo 'root:x:0:0::/root:/bin/sh' >etc/passwd
echo 'root:x:0:' >etc/group
printf 'passwd: files systemd\ngroup: files systemd\n' >etc/nsswitch.conf
for name in sysinit basic multi-user; do echo '[Unit]' >"$units/$name.target"; done
ln -s multi-user.target $units/default.target

pivot_root . old
umount --lazy /old
exec env -i container=balsa SYSTEMD_UNIT_PATH=/etc/systemd/system:/$units SYSTEMD_GENERATOR_PATH=/none \
  SYSTEMD_ENVIRONMENT_GENERATOR_PATH=/none /usr/lib/systemd/systemd
