#!/bin/sh
# Control one test host (a systemd-nspawn container). This script runs inside the Linux namespaces in which
# hosts-init.sh is PID 1.
# Usage: host.sh FOLDER HOST COMMAND [ARG...]
#   FOLDER           see hosts-init.sh
# Commands:
#   create IP [FROM] create HOST, and boot it. With FROM, the new host starts with a copy of the disk of host FROM
#   load IP DISK     create HOST with a copy of the folder DISK that `save` has made; it stays off
#   save DISK        copy the disk of the host, which must be off, to the new folder DISK of this machine
#   snapshot         copy /etc and /var/lib of the running host, which stands still meanwhile
#   revert           put that copy back. The host must be off
#   start            boot the host again, with the data on its disk
#   run ARG...       run `systemd-run ARG...` on the host
#   copy FILE PATH   copy a file of this machine to the host
#   fetch PATH FILE  copy a file of the host to this machine
#   kill             cut the power
#   off              shut down
#   discard          delete the disk of the host, which must be off
#   shut-down-for-reboot  begin a reboot, and wait until the host is off. `start` completes it
#   allow-nonlocal-bind  set ip_nonlocal_bind in the host's network namespace
#   cut, heal        unplug the network cable, and plug it in again
#   pause, resume, drop PERCENT  see faults.sh
#   disks ARG...     see disks.sh
set -eu
# The folders that this script creates become part of the test host's file system, so all users must be able to
# read them.
umask 022
folder=$1 host=$2 command=$3
own=$folder/$host
cgroup=$folder/cgroup/$host
shift 3

# The PID of the host's first process. It is the only child of systemd-nspawn.
leader() {
    read -r pid <"$own/pid"
    tr -d ' ' <"/proc/$pid/task/$pid/children"
}

ended() {
    while kill -0 "$(cat "$own/pid")" 2>/dev/null; do sleep 0.02; done
}

disks() {
    sh "$(dirname "$0")/disks.sh" "$folder" "$own" "$@"
}

disturb() {
    sh "$(dirname "$0")/faults.sh" "$host" "$@"
}

refuse() {
    echo "$*" >&2
    exit 1
}

copy_disk() { # FROM FOLDER
    [ ! -e "$folder/$1/disks" ] || refuse "$1 has losing disks, which cannot be copied"
    cp -a "$folder/$1/upper" "$2"
}

snapshot() {
    [ ! -e "$own/disks" ] || refuse "$host has losing disks, which cannot be copied"
    rm -rf --one-file-system "$own/snapshot"
    mkdir "$own/snapshot"
    # Unlike a pause, this leaves the network up, as a frozen file system does.
    trap 'echo 0 >"$cgroup/cgroup.freeze"' EXIT
    echo 1 >"$cgroup/cgroup.freeze"
    until grep -q '^frozen 1' "$cgroup/cgroup.events"; do sleep 0.01; done
    cp -a "$own/upper/etc" "$own/upper/var/lib" "$own/snapshot"
}

revert() {
    [ -d "$own/snapshot" ] || refuse "$host has no snapshot"
    umount "$own/root"
    rm -rf --one-file-system "$own/upper/etc" "$own/upper/var/lib"
    mv "$own/snapshot/etc" "$own/upper/etc"
    mv "$own/snapshot/lib" "$own/upper/var/lib"
    rmdir "$own/snapshot"
    mount_root
}

mount_root() {
    mount -t overlay -o "lowerdir=$folder/build/root,upperdir=$own/upper,workdir=$own/work" "$host" "$own/root"
}

shut_down() {
    ended && card down && disks flush && disks drop
}

on_host() {
    nsenter --target "$(leader)" --all -- env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin "$@"
}

create() { # IP [FROM]
    mkdir -p "$own/work" "$own/root" "$cgroup" "$folder/shared"
    if [ $# -gt 1 ]; then
        copy_disk "$2" "$own/upper"
        # Delete the copied machine-id, so that the new host generates its own.
        rm -f "$own/upper/etc/machine-id" "$own/upper/var/lib/dbus/machine-id"
    fi
    mkdir -p "$own/upper/etc"
    echo "$host" >"$own/upper/etc/hostname"
    # Every host mounts this file as /etc/hosts. So the hosts that are already running also see the new line.
    echo "$1 $host" >>"$folder/hosts"
    ip netns add "$host"
    ip link add "$host" type veth peer name eth0 netns "$host"
    ip link set "$host" master br0 up
    ip -n "$host" link set lo up
    case $1 in
    *:*)
        # An address must outlast `card down`, and work at once after `card up`.
        ip netns exec "$host" sh -c 'cd /proc/sys/net/ipv6/conf/eth0 && echo 1 >keep_addr_on_down && echo 0 >accept_dad'
        ip -n "$host" address add "$1/64" dev eth0
        ;;
    *) ip -n "$host" address add "$1/24" dev eth0 ;;
    esac
    mount_root
}

# The network namespace outlives the host. Without this, its kernel would keep answering while the host is off.
card() { # up|down
    ip -n "$host" link set eth0 "$1"
}

start() {
    disks mount
    disturb resume "$cgroup"
    card up
    # The host may run a different Debian release than this machine. Take systemd-nspawn and its libraries from the
    # host's release. `pgcm update-setup` uses pidfd_getfd, which a real host has, but systemd-nspawn leaves out.
    libraries=$(echo "$folder"/build/root/usr/lib/*-linux-gnu)
    setsid sh -c 'echo $$ >"$0/cgroup.procs"; exec "$@"' "$cgroup" \
        "$folder"/build/root/lib*/ld-linux-*.so.* --library-path "$libraries:$libraries/systemd" \
        "$folder/build/nspawn/usr/bin/systemd-nspawn" --quiet --boot --directory="$own/root" --machine="$host" \
        --network-namespace-path="/run/netns/$host" --keep-unit --register=no --link-journal=no --resolv-conf=off \
        --timezone=off --console=read-only --capability=CAP_NET_ADMIN --bind-ro="$folder/hosts:/etc/hosts" \
        --bind="$folder/shared:/mnt/shared" --system-call-filter=pidfd_getfd </dev/null >"$own/console" 2>&1 &
    echo $! >"$own/pid"
    until on_host systemctl is-system-running --wait >"$own/state" 2>&1; do
        if ! kill -0 $! 2>/dev/null; then
            tail -n 5 "$own/console" >&2
            exit 1
        fi
        # "degraded" means that at least one service has failed, but the host has booted.
        [ "$(cat "$own/state")" != degraded ] || return 0
        sleep 0.05
    done
}

case $command in
create | load) ;;
*) [ -d "$own/root" ] || refuse "there is no host '$host'" ;;
esac

case $command in
create) create "$@" && start ;;
load) mkdir -p "$own" && cp -a "$2" "$own/upper" && create "$1" ;;
save) copy_disk "$host" "$1" ;;
snapshot) snapshot ;;
revert) revert ;;
start) start ;;
run) on_host systemd-run --quiet --collect --working-directory=/root --setenv=HOME=/root --setenv=LANG=C.UTF-8 "$@" ;;
copy) cp "$1" "/proc/$(leader)/root/$2" ;;
fetch) cp "/proc/$(leader)/root/$1" "$2" ;;
kill) card down && kill -KILL "$(leader)" && disks drop && disturb resume "$cgroup" && ended ;;
off) kill "$(cat "$own/pid")" && shut_down ;;
discard) umount "$own/root" && rm -rf --one-file-system "$own/upper" "$own/disks" ;;
shut-down-for-reboot) on_host systemctl start --no-block --job-mode=replace-irreversibly reboot.target && shut_down ;;
allow-nonlocal-bind) ip netns exec "$host" sh -c 'echo 1 | tee /proc/sys/net/ipv?/ip_nonlocal_bind' ;;
cut) ip link set "$host" down ;;
heal) ip link set "$host" up ;;
pause | resume) disturb "$command" "$cgroup" ;;
drop) disturb drop "$1" ;;
disks) disks "$@" ;;
esac
