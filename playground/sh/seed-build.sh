#!/bin/sh
# Create the data directory from which every Postgres node starts.
# Usage: seed-build.sh MARKER LAYER DIRECTORY REPOSITORY SEGMENT
#   MARKER      any text; `playground down` finds this process by searching command lines for that text
#   LAYER       the folder of the overlay file system that has the hosts' Debian packages
#   DIRECTORY   the output folder: DIRECTORY/main becomes the data directory, and DIRECTORY/work is temporary
#   REPOSITORY  the pgcm checkout
#   SEGMENT     the size of a WAL file in MB
# This script runs in its own mount, pid and net namespaces.
set -eu
. "$(dirname "$0")/chroot.sh"
layer=$2 directory=$3 repository=$4 segment=$5

ip link set lo up
mkdir -p "$directory/main" "$directory/work/layer" "$directory/work/scratch"
mount_scratch "$layer" "$directory/work/layer" "$directory/work/scratch" "$repository"
mkdir "$root/opt/seed/main"
mount --bind "$directory/main" "$root/opt/seed/main"
in_layer "$root" /opt/pgcm/docker/make-seed /opt/seed/main "$segment"
