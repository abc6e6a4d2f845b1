#!/bin/sh
# Install the Debian packages of the hosts into an overlay (the "layer"), without changing this machine.
# Usage: layer-build.sh MARKER DIRECTORY ARCHIVES BASE RELEASE PACKAGE...
#   MARKER     lets `down` find this process
#   DIRECTORY  the result is DIRECTORY/upper; everything else in DIRECTORY is temporary
#   ARCHIVES   folder for downloaded .deb files; they are kept for the next build
#   BASE       root folder below the layer: / for the Debian release of this machine. Any other folder is created if
#              it does not exist.
#   RELEASE    code name of the hosts' Debian release
# Runs in its own mount and PID namespaces. Exit status 3: DIRECTORY is on a file system that cannot hold the layer.
set -eu
. "$(dirname "$0")/chroot.sh"
. "$(dirname "$0")/packages.sh"
directory=$2 archives=$3 base=$4 release=$5
shift 5

[ -d "$base" ] || make_base
open_root "$base" "$directory/upper"

# Prevent the PostgreSQL package from creating a database cluster.
mkdir -p "$root/etc/postgresql-common"
echo 'create_main_cluster = false' >"$root/etc/postgresql-common/createcluster.conf"

# This machine may have data of its own PostgreSQL or etcd. Delete these data in the overlay, so that the package
# scripts do not try to upgrade them. The data on this machine stay as they are.
for path in var/lib/postgresql etc/postgresql var/log/postgresql var/lib/etcd; do
    [ ! -d "$root/$path" ] || find "$root/$path" -mindepth 1 -maxdepth 1 -exec rm -rf {} +
done
# Do the same for Pacemaker and Corosync. Their packages contain these directories, so delete only the files in them.
for path in var/lib/corosync var/lib/pacemaker; do
    [ ! -d "$root/$path" ] || find "$root/$path" ! -type d -exec rm -f {} +
done

install_packages "$@"

rm -f "$root/usr/sbin/policy-rc.d"
mkdir -p "$root/opt/pgcm" "$root/opt/node" "$root/opt/power" "$root/opt/seed" "$root/usr/local/bin"
ln -sf /opt/node/bin/node "$root/usr/local/bin/node"
# Debian's psql is a Perl program that chooses a version, and takes longer than most queries.
version=$(PGCM_RELEASE=$release "$(dirname "$0")/../../docker/postgresql-version")
ln -sf "/usr/lib/postgresql/$version/bin/psql" "$root/usr/local/bin/psql"
say "all packages are installed"
