# pgcm itself: the command, and one configuration file that serves every subcommand.

configure_pgcm() {
    write /usr/local/bin/pgcm root:root 0755 <<'END'
#!/bin/sh
export PGCM_CONFIG_FILE="${PGCM_CONFIG_FILE-/etc/pgcm/config.toml}"
exec node /opt/pgcm/dist/pgcm/main.js "$@"
END
    write /usr/local/bin/pgcm-supervise root:root 0755 <<'END'
#!/bin/sh
exec /usr/local/bin/pgcm supervise --config-file /etc/pgcm/config.toml
END
    # The same on all hosts, and known to everybody: it protects nothing but a private network.
    write /etc/pgcm/api-token root:root 0600 <<'END'
playground-api-token
END
    # PostgreSQL trusts everybody. But without a password, pgcm uses only Patroni, and no role in PostgreSQL.
    write /etc/pgcm/postgres-password root:root 0600 <<'END'
playground
END
    write /etc/pgcm/config.toml root:root 0644 <<END
etcd-endpoints = [$(member_addresses | listed '"http://&:2379"')]
etcd-namespace = ""
etcd-postgres-master-key = "/master"

pgbouncer-user = "pgbouncer"
pgbouncer-database = "pgbouncer"
pgbouncer-socket-dir = "/var/run/postgresql"
pgbouncer-port = "6432"
pgbouncer-config-file = "/etc/pgbouncer/pgbouncer.ini"
pgbouncer-config-template-file = "/etc/pgbouncer/pgbouncer.ini.template"
probe-user = "pgcm"
probe-database = "postgres"

bind-address = ":8080"
api-token-file = "/etc/pgcm/api-token"
postgres-socket-dir = "/var/run/postgresql"
postgres-port = 5432
postgres-user = "pgcm"
postgres-database = "postgres"

$(cluster_manager_options)
$(session_options)
END
    [ "$NODE_SESSIONS" = off ] || install -d -m 0700 /var/lib/pgcm-relay
}

session_options() {
    [ "$NODE_SESSIONS" = off ] || cat <<'END'
pgbouncer-session-port = 6433
pgbouncer-users-file = "/etc/pgbouncer/userlist.txt"
END
}

cluster_manager_options() {
    case $CLUSTER_MANAGER in
    pacemaker)
        cat <<END
pacemaker-resource = "msPostgresql"
# All hosts share the processors of one machine here: that a program takes long to start says nothing of the cluster.
pacemaker-get-timeout = "4s"
failover-api-endpoints = [$(member_names | listed '"&:8080"')]
END
        [ "$NODE_KIND/$NODE_AGENT" != postgres/pgcm ] || agent_options
        ;;
    native)
        cat <<END
cluster-manager = "native"
# These hosts share one machine, so they stand still together.
silence-timeout = "500ms"
member-address = "$NODE_ADDRESS"
postgres-data-dir = "$pg_data"
postgres-config-file = "$pg_config_dir/postgresql.conf"
postgres-log-file = "$pg_log"
failover-api-endpoints = [$(member_names | listed '"&:8080"')]
END
        ;;
    patroni)
        cat <<END
cluster-manager = "patroni"
postgres-password-file = "/etc/pgcm/postgres-password"
patroni-urls = [$(member_names | listed '"http://&:8008"')]
failover-api-endpoints = [$(printf '%s\n' $APP_HOSTS | listed '"&:8080"')]
END
        ;;
    esac
}

agent_options() {
    cat <<END
pacemaker-agent = "pgcm"
cluster-members = [$(printf '%s\n' $CLUSTER_MEMBERS | listed '"&"')]
postgres-data-dir = "$pg_data"
postgres-config-file = "$pg_config_dir/postgresql.conf"
postgres-log-file = "$pg_log"
END
}

# Usage: listed FORM, words on standard input, one per line; & in the form stands for the word
listed() {
    sed "s|.*|$1|" | joined ,
}
