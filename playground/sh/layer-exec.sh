#!/bin/sh
# Run one command in a temporary root folder. The Debian packages of the playground's hosts are installed in an overlay
# file system, the "layer". The temporary root folder is a second overlay on top of the layer.
# Usage: layer-exec.sh MARKER LAYER LAYER_WORK SCRATCH REPOSITORY NODE POSTGRESQL VARIABLE=VALUE... COMMAND...
#   MARKER               a tag. Other playground commands look for it in the process list, to see if the layer is in use
#   LAYER_WORK, SCRATCH  see mount_scratch in chroot.sh
#   NODE                 the folder of Node.js, which contains bin/node
#   POSTGRESQL           the folders of additional PostgreSQLs, each with a line break. A folder's name must be the
#                        major version, because the folder is mounted at /usr/lib/postgresql/<name>.
#
# This script runs as PID 1, in its own mount, pid, net, uts and ipc namespaces. When the script ends, the kernel ends
# every process that the command has left running.
set -eu
. "$(dirname "$0")/chroot.sh"
layer=$2 layer_work=$3 scratch=$4 repository=$5 node=$6 postgresql=$7
shift 7

ip link set lo up
mount_scratch "$layer" "$layer_work" "$scratch" "$repository"
bind_read_only "$node" "$root/opt/node"
printf '%s' "$postgresql" | while IFS= read -r folder; do
    target=$root/usr/lib/postgresql/${folder##*/}
    mkdir -p "$target"
    bind_read_only "$folder" "$target"
done

# Use pivot_root, not chroot. Tests enter this mount namespace later with nsenter. With chroot, they would not see the
# new root.
mkdir "$root/.old-root"
cd "$root"
pivot_root . .old-root
cd /
umount -l /.old-root
rmdir /.old-root
status=0
env -i --chdir=/opt/pgcm "$@" || status=$?
exit "$status"
