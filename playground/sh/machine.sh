#!/bin/sh
# Boot a virtual machine with a kernel of its own. The first boot also makes its disk.
# Usage: machine.sh ROOT FOLDER
#   ROOT    a root folder from hosts-build.sh. It has the machine's files, and also qemu and mke2fs
#   FOLDER  has `files`, which are laid over ROOT. It gets the disk, the console, the second serial port, and the
#           socket of the guest agent
# Runs in its own mount, PID and network namespaces, so the machine can reach nothing.
set -eu
. "$(dirname "$0")/chroot.sh"
base=$1 folder=$2
root=$folder/root

mkdir -p "$root" "$folder/tree"
bind_read_only "$base" "$root"
mount_system "$root"
mount --bind "$folder" "$root/mnt"
if [ ! -e "$folder/disk" ]; then
    mount -t overlay -o "lowerdir=$folder/files:$base" playground "$root/mnt/tree"
    in_layer "$root" mke2fs -q -t ext4 -d /mnt/tree /mnt/disk 8G
fi

# This machine's cache keeps what the disk has received. So a kill of qemu loses only the guest's own cache.
in_layer "$root" qemu-system-x86_64 -nodefaults -display none -accel tcg -smp "$(($(nproc) > 1 ? 2 : 1))" -m 1536 \
    -kernel /vmlinuz -initrd /initrd.img -append 'root=/dev/vda rw console=ttyS0 net.ifnames=0' \
    -drive file=/mnt/disk,format=raw,if=virtio,cache=unsafe \
    -nic user,restrict=on,model=virtio-net-pci -device virtio-rng \
    -chardev file,id=console,path=/mnt/console,append=on -serial chardev:console \
    -chardev file,id=port,path=/mnt/port,append=on -serial chardev:port \
    -chardev socket,id=agent,path=/mnt/agent,server=on,wait=off \
    -device virtio-serial -device virtserialport,chardev=agent,name=org.qemu.guest_agent.0
