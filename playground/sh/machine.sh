#!/bin/sh
# Boot a virtual machine with a kernel of its own. The first boot also makes its disk.
# Usage: machine.sh ROOT TOOLS FOLDER QEMU...
#   ROOT    a root folder with the machine's files. qemu finds it in /media
#   TOOLS   a root folder with qemu and mke2fs
#   FOLDER  has `files`, which are laid over ROOT. It gets the disk, the console, the second serial port, and the
#           socket of the guest agent
#   QEMU    the command, with what differs between machines. It may use the drive `disk` and the character device `port`
# Runs in its own mount, PID and network namespaces, so the machine can reach nothing.
set -eu
. "$(dirname "$0")/chroot.sh"
base=$1 tools=$2 folder=$3
root=$folder/root
program=$4
shift 4

mkdir -p "$root" "$folder/tree"
bind_read_only "$tools" "$root"
mount_system "$root"
bind_read_only "$base" "$root/media"
mount --bind "$folder" "$root/mnt"
if [ ! -e "$folder/disk" ]; then
    mount -t overlay -o "lowerdir=$folder/files:$base" playground "$root/mnt/tree"
    in_layer "$root" mke2fs -q -t ext4 -d /mnt/tree /mnt/disk 8G
fi

# This machine's cache keeps what the disk has received. So a kill of qemu loses only the guest's own cache.
in_layer "$root" "$program" -nodefaults -display none -accel tcg -kernel /media/vmlinuz \
    -drive file=/mnt/disk,format=raw,if=none,id=disk,cache=unsafe \
    -netdev user,id=net,restrict=on -device virtio-net-pci,netdev=net,romfile= -device virtio-rng \
    -chardev file,id=console,path=/mnt/console,append=on -serial chardev:console \
    -chardev file,id=port,path=/mnt/port,append=on \
    -chardev socket,id=agent,path=/mnt/agent,server=on,wait=off \
    -device virtio-serial -device virtserialport,chardev=agent,name=org.qemu.guest_agent.0 "$@"
