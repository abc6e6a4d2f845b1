# scripts/package/rpm/build.mjs fills in the words between at signs. The scriptlets call the maintainer scripts of the
# .deb, with the arguments that dpkg would give them.
Name: pgcm
Version: @version@
Release: 1
Summary: High availability for PostgreSQL, with switchovers that clients do not notice
License: MIT
# The libraries of Node.js are private.
AutoReqProv: no
Requires: @requires@
Requires: pgbouncer, openssl, iproute, nftables, logrotate, systemd
# Every Debian has these.
Requires: bash, coreutils, diffutils, findutils, grep, gzip, sed, shadow-utils, tar, util-linux
Requires: /usr/bin/perl, perl(Errno), perl(IO::Handle), perl(POSIX), perl(Socket), perl(Time::HiRes)
Requires(pre): coreutils, sed
Recommends: pgbackrest, bubblewrap
Suggests: keepalived

%description
pgcm runs a PostgreSQL cluster of several hosts. If the primary is lost, pgcm
promotes a standby that has every acknowledged commit. PgBouncer on each host
sends clients to the current primary. In a planned switchover, clients wait for
a moment, and see no error.

Hosts with a database also need the PostgreSQL project's server and contrib
packages. A virtual IP address needs keepalived.

%install
cp --archive --link '%{pgcm_tree}/.' '%{buildroot}'

%pre
[ "$1" -gt 1 ] || exit 0
set -- upgrade "$(sed -n 's/^  "version": "\(.*\)",$/\1/p' /usr/lib/pgcm/package.json)"
@preinst@

# Unlike %%post, this runs after the old package has gone.
%posttrans
/usr/lib/pgcm/scripts/postinst configure any

%preun
/usr/lib/pgcm/scripts/prerm "$([ "$1" = 0 ] && echo remove || echo upgrade)"

# rpm has no purge.
%postun
set -- remove
@postrm@

# rpm has just given /etc/pgbouncer back to root, so pgcm proxy could not write the next route.
%triggerin -- pgbouncer
if [ -e /etc/pgcm/config.toml ] && [ "$(stat --format=%%U /etc/pgbouncer/pgbouncer.ini.template 2>/dev/null)" = pgcm-proxy ]; then
    chown --no-dereference pgcm-proxy:postgres /etc/pgbouncer && chmod 2750 /etc/pgbouncer
fi

# That package has just marked its unit for a restart at the end of the transaction, which would disconnect its clients.
%triggerpostun -- pgbouncer
if [ -e /etc/pgcm/config.toml ] && [ -e /etc/systemd/system/pgbouncer.service.d/10-pgcm.conf ] && [ -x /usr/bin/pgcm ]; then
    systemctl set-property pgbouncer.service Markers=-needs-restart || :
fi

%transfiletriggerin -- /usr/pgsql- /usr/bin /usr/sbin /usr/lib64
cat >/dev/null
/usr/lib/pgcm/scripts/postinst triggered any

%files
@files@
