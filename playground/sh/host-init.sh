#!/bin/sh
# The first program of a host (PID 1). At the end, it replaces itself with START, the start script of the host.
# Usage: host-init.sh ROOT SHARE REPOSITORY NODE SEED ADDRESS VARIABLE=VALUE... START
#
# The "world" is the set of namespaces that contains all hosts of the playground (see world-init.sh). This script runs
# in new net, pid, mount, uts and ipc namespaces, but still sees the mounts of the world. ROOT is the disk of the host.
# This disk is mounted in the world, so it stays mounted when the host is switched off.
#
# This script reports its progress to the playground's daemon through file descriptor 3:
# 1. The script writes "pid N", and waits for a line on standard input.
# 2. The daemon sends that line when the host has its network interface eth0.
# 3. The script writes "booted" just before it runs START.
set -eu
. "$(dirname "$0")/chroot.sh"
root=$1 share=$2 repository=$3 node=$4 seed=$5 address=$6
shift 6

# This process is PID 1 inside the host, but the daemon needs its PID in the world's namespace. The world's /proc is
# still mounted here, so read the PID from there.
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

# Make ROOT the root folder. Unmount the old root, so that the simulated host cannot reach the real machine's files.
mkdir -p .old-root
pivot_root . .old-root
cd /
umount -l /.old-root
rmdir /.old-root

echo booted >&3
exec 3>&-
exec env -i PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin HOME=/root LANG=C.UTF-8 \
    "$@"
