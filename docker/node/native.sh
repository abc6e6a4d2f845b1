# `pgcm supervise` on hosts where it runs PostgreSQL.

# cluster-manager = "native"
configure_native() {
    create=
    [ "$NODE_NAME" != "$(member_names | head -n 1)" ] || create=$(create_once)
    run_as_postgres root "$create"
}

# cluster-manager = "pacemaker", with pgcm's own agent. Pacemaker's tools need the group haclient, and Corosync's tools
# need the file in uidgid.d.
configure_agent() {
    [ "$NODE_AGENT" = pgcm ] || return 0
    printf 'uidgid {\n    uid: postgres\n}\n' | write /etc/corosync/uidgid.d/pgcm root:root 0644
    run_as_postgres root,haclient ''
}

# The group root may use the socket of `pgcm proxy`, which runs as root here. Usage: run_as_postgres GROUPS COMMANDS
run_as_postgres() {
    chown postgres:postgres /etc/pgcm/api-token
    install -d -o postgres -g postgres -m 0700 /var/lib/pgcm
    # As after the installation of Debian's packages. `pgcm create` changes this file on the first node.
    echo auto | write "$pg_config_dir/start.conf" postgres:postgres 0644
    write /usr/local/bin/pgcm-supervise root:root 0755 <<END
#!/bin/sh
set -eu
export HOME=/var/lib/postgresql
cd /
install -d -o postgres -g postgres -m 0700 /run/pgcm-agent
$2
exec setpriv --reuid postgres --regid postgres --groups postgres,$1 \\
    /usr/local/bin/pgcm supervise --config-file /etc/pgcm/config.toml
END
}

# The first node starts the database as a normal primary. `pgcm create` takes it over. The other nodes have the same data,
# so pgcm recognises them as standbys. With NOTIFY_SOCKET, PostgreSQL would report that this service is ready. Then the
# watchdog would kill `pgcm create` after ten seconds. The file `created` is not in /var/lib/pgcm, because a test deletes
# everything there before the node joins again.
create_once() {
    cat <<END
if [ ! -e /etc/pgcm/created ]; then
    as_postgres() { env -u NOTIFY_SOCKET setpriv --reuid postgres --regid postgres --init-groups "\$@"; }
    as_postgres $pg_bin/pg_ctl status -D $pg_data >/dev/null ||
        as_postgres $pg_bin/pg_ctl start -s -w -D $pg_config_dir -l $pg_log
    $(list_clients)
    as_postgres /usr/local/bin/pgcm create
    touch /etc/pgcm/created
fi
END
}

# The proxy uses the relay only if it keeps PgBouncer's list of users, which it reads from this function.
list_clients() {
    [ "$NODE_SESSIONS" = off ] || cat <<'END'
as_postgres psql -Xqc "ALTER ROLE app PASSWORD 'playground';
        CREATE OR REPLACE FUNCTION pgcm.clients(OUT name text, OUT secret text) RETURNS SETOF record
        LANGUAGE sql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
        AS 'SELECT rolname, rolpassword FROM pg_authid WHERE rolcanlogin AND rolpassword IS NOT NULL'"
END
}
