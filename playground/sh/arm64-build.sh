#!/bin/sh
# Build the root folder of a Debian host with arm64. This machine cannot run the packages' scripts, so a virtual
# machine boots once to run them.
# Usage: arm64-build.sh MARKER DIRECTORY ARCHIVES RELEASE TOOLS INSTALLED QEMU...
#   MARKER, DIRECTORY, ARCHIVES, RELEASE, INSTALLED  as for hosts-build.sh. INSTALLED must have a kernel
#   TOOLS  a root folder of this machine's architecture, with debootstrap, mke2fs and qemu
#   QEMU   the command that starts such a machine. The disk is the drive `disk`, and appears as /dev/nvme0n1
# Runs in its own mount and PID namespaces.
set -eu
. "$(dirname "$0")/chroot.sh"
. "$(dirname "$0")/packages.sh"
directory=$2 archives=$3 release=$4 tools=$5 installed=$6
tree=$directory/work/tree
shift 6

open_root "$tools" "$directory/tools"
mkdir -p "$directory/work" "$directory/disk" "$directory/result"
mount --bind "$directory/work" "$root/mnt"

say "downloading Debian $release for arm64"
in_layer "$root" debootstrap --foreign --arch=arm64 --variant=minbase --cache-dir=/var/cache/apt/archives \
    --include="systemd-sysv,dbus,iproute2,$installed" "$release" /mnt/tree "$(debian_mirror)"
dpkg-deb --extract "$tree"/var/cache/apt/archives/linux-image-[0-9]*.deb "$directory/work/kernel"
mv "$directory"/work/kernel/boot/vmlinuz-* "$directory/work/vmlinuz"

# The kernel has the drivers for this disk built in. INITRD=No saves the minutes that an initial RAM disk would take.
cat >"$tree/second-stage" <<'END'
#!/bin/sh
export PATH=/usr/sbin:/usr/bin:/sbin:/bin
INITRD=No /debootstrap/debootstrap --second-stage || tail -n 30 /debootstrap/debootstrap.log
sync
mount -t proc proc /proc
echo u >/proc/sysrq-trigger
echo o >/proc/sysrq-trigger
sleep 60
END
chmod 755 "$tree/second-stage"
in_layer "$root" mke2fs -q -t ext4 -d /mnt/tree /mnt/disk 4G

say "installing the packages in a virtual machine"
in_layer "$root" "$@" -nodefaults -display none -accel tcg -m 1536 -serial stdio -no-reboot \
    -drive file=/mnt/disk,format=raw,if=none,id=disk,cache=unsafe \
    -kernel /mnt/vmlinuz -append 'root=/dev/nvme0n1 rw quiet panic=-1 init=/second-stage'

mount -o loop "$directory/work/disk" "$directory/disk"
# debootstrap removes its folder if it succeeds.
[ ! -e "$directory/disk/debootstrap" ]
cd "$directory/disk"
rm -r second-stage lost+found var/cache/apt/archives/*.deb var/lib/apt/lists/*_*
# The machine generates its own id.
: >etc/machine-id
cp -a . "$directory/result/root"
