#!/bin/sh
# Create the data directory from which every Postgres node starts.
# Usage: seed-build.sh MARKER LAYER DIRECTORY REPOSITORY SEGMENT
#   MARKER     a tag on the command line, by which `playground down` finds this process
#   DIRECTORY  the result is DIRECTORY/main; DIRECTORY/work is temporary
#   SEGMENT    the size of a WAL file in MB
# Runs in its own mount, pid and net namespaces.
set -eu
. "$(dirname "$0")/chroot.sh"
layer=$2 directory=$3 repository=$4 segment=$5

ip link set lo up
mkdir -p "$directory/main" "$directory/work/layer" "$directory/work/scratch"
mount_scratch "$layer" "$directory/work/layer" "$directory/work/scratch" "$repository"
mkdir "$root/opt/seed/main"
mount --bind "$directory/main" "$root/opt/seed/main"
in_layer "$root" /opt/pgcm/docker/make-seed /opt/seed/main "$segment"
