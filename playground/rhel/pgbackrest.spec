# Imitates the PostgreSQL project's pgbackrest.
Name: pgbackrest
Version: 2
Release: %{build_number}
Summary: Imitation
License: MIT
AutoReqProv: no

%description

%install
install -D %{tree}/usr/bin/pgbackrest %{buildroot}/usr/bin/pgbackrest
mkdir -p %{buildroot}/etc %{buildroot}/var/{lib,log,spool}/pgbackrest
printf '%%s\n' '[global]' 'repo1-path=/var/lib/pgbackrest' >%{buildroot}/etc/pgbackrest.conf

%pre
systemd-sysusers --inline 'u postgres 26 - /var/lib/pgsql /usr/bin/bash'

%files
/usr/bin/pgbackrest
%config(noreplace) /etc/pgbackrest.conf
%attr(700,postgres,postgres) /var/*/pgbackrest
