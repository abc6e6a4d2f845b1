#!/bin/sh
# The disks of one host, which can be slow, hang, fail, and lose unsynced data. Each is ext4 on a loop device, on a
# file that world/disk-main.ts serves from an image. This script runs in the namespaces of the playground.
# Usage: disks.sh WORLD HOST COMMAND [ARG...]
#   WORLD  the mount point below which the playground keeps all hosts
#   HOST   the folder of the host, which contains its root folder `root`
# Commands:
#   make NODE NAME MEBIBYTES FOLDER...  copy these folders of a host that is off to a new disk. NODE is Node.js.
#   mount             mount the disks over their folders, unless they are mounted
#   drop              cut their power: what is only in the page cache is lost
#   flush             write the page cache to the disks
#   set STATE [NAME]  see disk-main.ts
# For a host without such disks, mount, drop and flush do nothing.
set -eu
umask 022
# The list of mounts has no symbolic links.
host=$(realpath "$2")
world=$1 root=$host/root disks=$host/disks command=$3
server=$(dirname "$0")/../../dist/playground/world/disk-main.js
shift 3
# In the order of their creation, so that a later disk can have a folder below one of an earlier disk.
names=$(cat "$disks/names" 2>/dev/null) || :

fail() {
    echo "$*" >&2
    exit 1
}

# One write of a fixed size, so that the server never reads half a state.
set_state() { # DISK STATE
    printf '%-32s' "$2" 1<>"$1/state"
}

make_disk() {
    name=$2 disk=$disks/$2
    mkdir -p "$disk/files"
    ln -sf "$1" "$disks/node"
    truncate --size "$3M" "$disk/image"
    shift 3
    mkfs.ext4 -q -m 0 -J size=16 -E lazy_itable_init=1,nodiscard "$disk/image"
    mount -o loop,noinit_itable "$disk/image" "$disk/files"
    for folder; do
        mkdir -p "$root/$folder"
        cp -a "$root/$folder" "$disk/files"
    done
    # A host that boots now gets a copy of this mount for a moment. Then umount alone would write nothing.
    mount -o remount,ro "$disk/files"
    umount "$disk/files"
    echo "$@" >"$disk/folders"
    : >"$disk/device"
    echo "$name" >>"$disks/names"
}

mount_disk() {
    [ ! -e "$1/mounted" ] || return 0
    drop_disk "$1"
    grep -Eqs '^(slow|cloud)' "$1/state" || set_state "$1" ok
    exec 3<>/dev/fuse
    mount -cin -t fuse -o fd=3,rootmode=100000,user_id=0,group_id=0,allow_other disk "$1/device"
    # The server gives up the playground's mounts. If it were their last user, its exit would unmount ext4, which
    # would wait for the server forever.
    setsid unshare --mount sh -ec 'exec 4<>"$0/image" 5<"$0/state" 2>>"$0/log"; cd /; umount -cl "$1"; exec "$2" "$3"' \
        "$1" "$world" "$(readlink "$disks/node")" "$server" </dev/null >/dev/null 2>&1 &
    echo $! >"$1/pid"
    exec 3>&-
    mount -t ext4 -o loop,noatime,noinit_itable,errors=remount-ro "$1/device" "$1/files"
    for folder in $(cat "$1/folders"); do mount -o bind,X-mount.mkdir "$1/files/${folder##*/}" "$root/$folder"; done
    : >"$1/mounted"
}

# Without its server, the disk fails every request, also those that hang.
end_server() {
    [ ! -e "$1/pid" ] || kill -KILL "$(cat "$1/pid")" 2>/dev/null || :
    rm -f "$1/pid" "$1/mounted"
}

drop_disk() {
    end_server "$1"
    for folder in $(cat "$1/folders"); do unmount "$root/$folder"; done
    unmount "$1/files"
    unmount "$1/device"
}

unmount() {
    ! grep -qF " $1 " /proc/self/mounts || umount -cil "$1"
}

case $command in
make) make_disk "$@" ;;
mount) for name in $names; do mount_disk "$disks/$name"; done ;;
drop)
    for name in $names; do end_server "$disks/$name"; done
    for name in $names; do drop_disk "$disks/$name"; done
    ;;
flush) for name in $names; do sync -f "$disks/$name/files" || :; done ;;
set)
    [ -n "$names" ] || fail 'this host has no disks of its own. Database hosts get them with: up --disks losing'
    for name in ${2:-$names}; do set_state "$disks/$name" "$1"; done
    ;;
esac
