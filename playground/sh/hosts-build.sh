#!/bin/sh
# Build the root folder from which the test hosts of one Debian release boot.
# Usage: hosts-build.sh MARKER DIRECTORY ARCHIVES RELEASE INSTALLED PACKAGE...
#   MARKER     a tag on the command line, by which `playground down` finds this process
#   DIRECTORY  the build folder. The script builds the root folder in DIRECTORY/result/root. It unpacks the program
#              systemd-nspawn into DIRECTORY/result/nspawn. Everything else in DIRECTORY is temporary
#   ARCHIVES   folder for downloaded .deb files; they are kept for the next build
#   INSTALLED  packages to install, separated by commas. May be empty
#   PACKAGE    a package to download, but not to install. The hosts can install it later without a network.
# Runs in its own mount and PID namespaces.
set -eu
. "$(dirname "$0")/chroot.sh"
. "$(dirname "$0")/packages.sh"
directory=$2 archives=$3 release=$4 installed=$5
result=$directory/result
base=$result/root
shift 5

mkdir -p "$result"
make_base "systemd-sysv,dbus,iproute2${installed:+,$installed}"
mount_system "$base"
cat /etc/resolv.conf >"$base/etc/resolv.conf"

say "downloading the packages for the hosts"
in_layer "$base" apt-get -q update
in_layer "$base" apt-get -q -y install --download-only "$@"
in_layer "$base" sh -c 'cd /tmp && apt-get -q download systemd-container && dpkg-deb --extract systemd-container_*.deb nspawn'
cp -R "$base/tmp/nspawn" "$result/nspawn"

# Remove the DNS settings that were copied above: the test hosts have no DNS server.
: >"$base/etc/resolv.conf"
# Clear the machine-id, so that each host generates its own.
: >"$base/etc/machine-id"
rm -f "$base/var/lib/dbus/machine-id"
# Mask apt's timers. Their jobs would lock the package database while they check for updates.
ln -sf /dev/null "$base/etc/systemd/system/apt-daily.timer"
ln -sf /dev/null "$base/etc/systemd/system/apt-daily-upgrade.timer"
