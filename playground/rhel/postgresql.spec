# Imitates the PostgreSQL project's postgresqlNN-server, with its client and contrib: the paths, the user, the unit, and
# what an update does. packages.sh provides the programs.
Name: postgresql%{major}-server
Version: %{major}
Release: %{build_number}
Summary: Imitation
License: PostgreSQL
AutoReqProv: no

%description

%install
mkdir -p %{buildroot}/usr/lib/{systemd/system,tmpfiles.d} %{buildroot}/var/lib/pgsql/%{major}/data %{buildroot}/run/postgresql
cp -a %{tree} %{buildroot}/usr/pgsql-%{major}
echo 'd /run/postgresql 0755 postgres postgres -' >%{buildroot}/usr/lib/tmpfiles.d/postgresql-%{major}.conf
cat >%{buildroot}/usr/lib/systemd/system/postgresql-%{major}.service <<'END'
[Service]
User=postgres
Group=postgres
Type=%{unit_type}
Environment=PGDATA=/var/lib/pgsql/%{major}/data/
ExecStartPre=/usr/bin/test -e ${PGDATA}/PG_VERSION
ExecStart=/usr/pgsql-%{major}/bin/postgres -D ${PGDATA}
KillMode=mixed
KillSignal=SIGINT
Restart=on-failure
TimeoutSec=0

[Install]
WantedBy=multi-user.target
END

%pre
systemd-sysusers --inline 'u postgres 26 - /var/lib/pgsql /usr/bin/bash'

# Only some clients are in PATH. Those of the first version stay, because conda-forge's look for the socket in /tmp.
%post
[ -e /usr/bin/psql ] || ln -s /usr/pgsql-%{major}/bin/{psql,createdb,createuser,pg_basebackup,pg_dump,pg_dumpall,pg_restore,vacuumdb} /usr/bin
systemctl daemon-reload

%postun
[ "$1" = 0 ] || systemctl try-restart postgresql-%{major}.service || :

%files
/usr/pgsql-%{major}
/usr/lib/systemd/system/*
/usr/lib/tmpfiles.d/*
%attr(700,postgres,postgres) /var/lib/pgsql
%attr(755,postgres,postgres) /run/postgresql
