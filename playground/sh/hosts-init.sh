#!/bin/sh
# This script is the init process (PID 1) of the namespaces in which the test hosts run.
# Usage: hosts-init.sh MARKER FOLDER BUILD CGROUP DISK
#   MARKER  a tag on the command line, by which `playground down` finds this process
#   FOLDER  an empty folder. The script mounts a tmpfs there, which stores all files that the hosts write.
#   BUILD   the result of hosts-build.sh
#   CGROUP  the name of the control group that will contain a group for each host
#   DISK    empty, or a folder on a real disk. There, a temporary file with a file system replaces the tmpfs.
# Runs in its own mount, PID, network, UTS and IPC namespaces. When this process ends, the kernel ends all hosts, and
# removes their mounts and network links.
set -eu
ip link set lo up
ip link add br0 type bridge
ip link set br0 up
# systemd-nspawn gives the hosts the cgroup version that is mounted at /sys/fs/cgroup, so mount version 2.
mount -t cgroup2 cgroup2 /sys/fs/cgroup
# Mount a private /run, because systemd-nspawn and `ip netns` write there. This mount hides FOLDER if FOLDER is below
# /run, so create FOLDER again.
mount -t tmpfs -o mode=0755 tmpfs /run
mkdir -p "$2"
if [ -z "$5" ]; then
    mount -t tmpfs -o mode=0755 tmpfs "$2"
else
    sh "$(dirname "$0")/real-disk.sh" "$5" "$2"
fi
echo '127.0.0.1 localhost' >"$2/hosts"
ln -s "$3" "$2/build"
mkdir "/sys/fs/cgroup/$4"
ln -s "/sys/fs/cgroup/$4" "$2/cgroup"
echo ready

# PID 1 must collect the exit status of all orphaned processes. `wait` does this.
while :; do
    sleep infinity &
    wait $!
done
