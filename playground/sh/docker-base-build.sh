#!/bin/sh
# Build the base image of docker/README.md as an archive. A guest without a network cannot download packages, so the
# Dockerfile's first RUN instruction runs here. In the guest, that instruction then finds everything installed.
# Usage: docker-base-build.sh MARKER DIRECTORY ARCHIVES RELEASE TOOLS NODE SOURCES INSTRUCTION
#   MARKER, DIRECTORY, ARCHIVES, RELEASE  as for hosts-build.sh. The result is DIRECTORY/result/base.tar
#   TOOLS    a root folder with debootstrap
#   NODE     the program node
#   SOURCES  the folder docker/ of the checkout
# Runs in its own mount and PID namespaces.
set -eu
. "$(dirname "$0")/chroot.sh"
. "$(dirname "$0")/packages.sh"
directory=$2 archives=$3 release=$4 tools=$5 node=$6 sources=$7 instruction=$8
base=$directory/work/base

open_root "$tools" "$directory/tools"
mkdir -p "$directory/work" "$directory/result"
mount --bind "$directory/work" "$root/mnt"

say "creating a root folder of Debian $release"
in_layer "$root" debootstrap --variant=minbase --include=libatomic1 "$release" /mnt/base "$(debian_mirror)"
cp "$node" "$base/usr/local/bin/node"

say "installing the packages of the image"
mount_system "$base"
mkdir -p "$base/opt/pgcm/docker"
bind_read_only "$sources" "$base/opt/pgcm/docker"
in_layer "$base" sh -c "$instruction"
umount --recursive "$base/opt/pgcm/docker" "$base/proc" "$base/dev" "$base/run" "$base/tmp"
: >"$base/etc/apt/sources.list"
: >"$base/etc/resolv.conf"
tar -C "$base" --exclude=./opt/pgcm -cf "$directory/result/base.tar" .
