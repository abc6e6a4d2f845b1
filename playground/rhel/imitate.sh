#!/bin/bash
# Runs on a Debian test host, and makes it look like a fresh Rocky Linux: no PostgreSQL, and none of Debian's tools.
set -euo pipefail
mkdir -p /etc/rpm
echo '%_dbpath /var/lib/rpm' >/etc/rpm/macros
[ -d /mnt/shared/rpms ] || bash "$(dirname "$0")/packages.sh"

systemctl stop postgresql pgbouncer
dpkg-query --show --showformat='${db:Status-Status} ${Package}\n' 'postgresql*' pgbouncer pgbackrest ssl-cert |
    sed -n 's/^installed //p' | DEBIAN_FRONTEND=noninteractive xargs dpkg --purge --force-depends
! id postgres || userdel postgres
# On RHEL, this group leaves the number 26 to postgres.
groupdel tape
install -D -m 444 /etc/ssl/certs/ca-certificates.crt /etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem
ln -sf bash /usr/bin/sh
rm -rf /{etc,var/lib,var/log,usr/lib,usr/share,run}/postgresql* /etc/pgbouncer /{etc,var/lib,var/log,var/spool}/pgbackrest* \
    /etc/ssl/certs/ca-certificates.crt /etc/{apt,dpkg,debian_version,os-release} /var/{lib,cache}/{apt,dpkg} \
    /usr/{bin,sbin}/{apt*,dpkg*,deb-systemd-*,{add,del}{user,group},invoke-rc.d,policy-rc.d,update-ca-certificates} \
    /usr/lib/systemd/system/{apt,dpkg}-* /etc/systemd/system/timers.target.wants/{apt,dpkg}-*
printf '%s\n' 'ID="rocky"' 'ID_LIKE="rhel centos fedora"' 'VERSION_ID="10"' 'PRETTY_NAME="An imitation of Rocky Linux 10"' |
    tee /usr/lib/os-release >/etc/os-release
rpm --install /mnt/shared/rpms/imitated-system.rpm
systemctl daemon-reload
