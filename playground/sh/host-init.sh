#!/bin/sh
# The first program of a host (PID 1). At the end, it replaces itself with START, the start script of the host.
# Usage: host-init.sh ROOT SHARE REPOSITORY NODE SEED ADDRESS VARIABLE=VALUE... START
#
# The "world" is the set of namespaces that contains all hosts of the playground (see world-init.sh). This script runs
# in new net, pid, mount, uts and ipc namespaces, but still sees the mounts of the world. ROOT is the disk of the host.
# This disk is mounted in the world, so it stays mounted when the host is switched off.
#
# Reports its progress to the daemon of the playground through file descriptor 3: "pid N" at the start, and "booted"
# before the start script runs. After "pid N", this script waits for a line on standard input. The daemon sends this
# line when the host has its network interface eth0.
set -eu
. "$(dirname "$0")/chroot.sh"
root=$1 share=$2 repository=$3 node=$4 seed=$5 address=$6
shift 6

# The daemon needs the PID that this process has in the world. /proc shows that PID, because it is still the /proc of
# the world.
read -r pid rest </proc/self/stat
echo "pid $pid" >&3
read -r cable
exec </dev/null

hostname "$(cat "$root/etc/hostname")"
ip link set lo up
ip addr add "$address/24" dev eth0
ip link set eth0 up

mount_system "$root"
mount -t sysfs -o ro,nosuid,nodev,noexec sysfs "$root/sys"
cd "$root"
bind_read_only "$repository" opt/pgcm
bind_read_only "$node" opt/node
bind_read_only "$share" opt/power
[ -z "$seed" ] || bind_read_only "$seed" opt/seed

# Unmount the old root folder, so that the host cannot reach the files of this machine.
mkdir -p .old-root
pivot_root . .old-root
cd /
umount -l /.old-root
rmdir /.old-root

echo booted >&3
exec 3>&-
exec env -i PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin HOME=/root LANG=C.UTF-8 \
    "$@"
