#!/bin/sh
# Usage: real-disk.sh DISK FOLDER
# Mounts a new file system at FOLDER. It lives in a temporary file in DISK, a folder on a real disk.
# The file has no name once it is mounted, so it ends with the mount. Direct I/O keeps it out of the page cache.
set -eu
image=$(mktemp -p "$1")
truncate --size 40G "$image"
mkfs.ext4 -q -E lazy_journal_init=1 "$image"
device=$(losetup --find --show --direct-io=on "$image")
mount -o noinit_itable "$device" "$2"
losetup --detach "$device"
rm "$image"
