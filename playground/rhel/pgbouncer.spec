# Imitates the PostgreSQL project's pgbouncer: the paths, the user, the unit, and what an update does.
Name: pgbouncer
Version: 1
Release: %{build_number}
Summary: Imitation
License: ISC
AutoReqProv: no

%description

%install
install -D %{tree}/usr/sbin/pgbouncer %{buildroot}/usr/bin/pgbouncer
mkdir -p %{buildroot}/etc/pgbouncer %{buildroot}/usr/lib/systemd/system
printf '%%s\n' '[databases]' '[pgbouncer]' '; build %{build_number}' >%{buildroot}/etc/pgbouncer/pgbouncer.ini
cat >%{buildroot}/usr/lib/systemd/system/pgbouncer.service <<'END'
[Service]
User=pgbouncer
Group=pgbouncer
Type=notify
ExecStart=/usr/bin/pgbouncer /etc/pgbouncer/pgbouncer.ini
KillSignal=SIGINT
Restart=on-failure

[Install]
WantedBy=multi-user.target
END

%pre
systemd-sysusers --inline 'u pgbouncer - - /home/pgbouncer /usr/bin/bash'

# What systemd's macro for a restart does. system.spec has the other half.
%postun
[ "$1" = 0 ] || systemctl set-property pgbouncer.service Markers=+needs-restart || :

%files
/usr/bin/pgbouncer
/usr/lib/systemd/system/*
%dir /etc/pgbouncer
%config(noreplace) /etc/pgbouncer/pgbouncer.ini
