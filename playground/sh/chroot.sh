# Shared functions for the scripts that prepare the root folder of a playground host or of the "layer". The layer is an
# overlay file system with the Debian packages that all hosts share.
# The functions need not unmount anything: each calling script runs in its own mount and PID namespaces, so its mounts
# disappear even if the script is killed.

# Folders that we create here are part of the hosts' file system, so every user on the hosts must be able to read them.
umask 022

# Mount /proc, /dev, /run and /tmp below ROOT. /dev gets only harmless devices, such as null and random.
# Usage: mount_system ROOT
mount_system() {
    mount -t proc -o nosuid,nodev,noexec proc "$1/proc"
    # Make these paths read-only, because they control the real machine. For example, Pacemaker can reboot its node
    # through sysrq-trigger. In the playground, that would reboot the real machine, not just the simulated host.
    for path in sys sysrq-trigger irq bus fs; do
        [ ! -e "$1/proc/$path" ] || bind_read_only "$1/proc/$path" "$1/proc/$path"
    done
    mount -t tmpfs -o mode=0755,nosuid tmpfs "$1/dev"
    mknod -m 666 "$1/dev/null" c 1 3
    mknod -m 666 "$1/dev/zero" c 1 5
    mknod -m 666 "$1/dev/full" c 1 7
    mknod -m 666 "$1/dev/random" c 1 8
    mknod -m 666 "$1/dev/urandom" c 1 9
    mknod -m 666 "$1/dev/tty" c 5 0
    ln -s /proc/self/fd "$1/dev/fd"
    ln -s fd/0 "$1/dev/stdin"
    ln -s fd/1 "$1/dev/stdout"
    ln -s fd/2 "$1/dev/stderr"
    mkdir "$1/dev/pts" "$1/dev/shm"
    mount -t devpts -o newinstance,ptmxmode=0666,mode=0620,nosuid,noexec devpts "$1/dev/pts"
    ln -s pts/ptmx "$1/dev/ptmx"
    mount -t tmpfs -o mode=1777,nosuid,nodev tmpfs "$1/dev/shm"
    mount -t tmpfs -o mode=0755,nosuid,nodev tmpfs "$1/run"
    mount -t tmpfs -o mode=1777,nosuid,nodev tmpfs "$1/tmp"
    mkdir -m 1777 "$1/run/lock"
}

bind_read_only() { # SOURCE TARGET
    mount --bind "$1" "$2"
    mount -o remount,bind,ro "$2"
}

# Run a command in the root folder ROOT with a clean environment. Only the caller's HTTP proxy variables are kept.
# Usage: in_layer ROOT COMMAND...
in_layer() {
    in_layer_root=$1
    shift
    env -i PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin HOME=/root LANG=C.UTF-8 \
        DEBIAN_FRONTEND=noninteractive DEBCONF_NONINTERACTIVE_SEEN=true \
        ${http_proxy:+http_proxy="$http_proxy"} ${https_proxy:+https_proxy="$https_proxy"} \
        ${no_proxy:+no_proxy="$no_proxy"} \
        chroot "$in_layer_root" "$@" </dev/null
}

# Mount a temporary root folder over the layer, and set $root to its path. Writes to $root are stored only in memory.
# Usage: mount_scratch LAYER LAYER_WORK SCRATCH REPOSITORY
#   LAYER_WORK  an empty folder on the file system of the layer, used only by this mount
#   SCRATCH     an empty folder, where a tmpfs is mounted
mount_scratch() {
    mount -t tmpfs -o mode=0755 tmpfs "$3"
    mkdir "$3/layer" "$3/upper" "$3/work" "$3/root"
    # Find the lower directory of the layer's overlay. Keep this rule in sync with baseOf() in layer.ts.
    base=$1/../../base
    [ -d "$base" ] || base=/
    mount -t overlay -o "lowerdir=$base,upperdir=$1/upper,workdir=$2,index=off" playground "$3/layer"
    mount -t overlay -o "lowerdir=$3/layer,upperdir=$3/upper,workdir=$3/work,index=off" playground "$3/root"
    root=$3/root
    mount_system "$root"
    bind_read_only "$4" "$root/opt/pgcm"
}
