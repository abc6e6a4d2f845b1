#!/bin/sh
# A PgBouncer in front of Patroni, with TLS and SCRAM on both sides. Runs as postgres on the application host.
# Usage: paused-bouncer.sh start ADDRESS USERS POOLS   (further lines for its files; @HOST@ stands for the primary)
#        paused-bouncer.sh move LEADER ADDRESS CANDIDATE ADDRESS
set -eu
mkdir -p /tmp/paused-bouncer
cd /tmp/paused-bouncer

ask() { psql -XAtq -v ON_ERROR_STOP=1 -U postgres -h "$@"; }
console() { ask "$PWD" -p 6432 -U pgbouncer -d pgbouncer "$@"; }

configure() {
    cat >pgbouncer.ini <<END
[databases]
app = host=$1 port=5432
$(sed "s/@HOST@/$1/" pools)
[pgbouncer]
listen_addr = *
unix_socket_dir = $PWD
logfile = $PWD/log
pidfile = $PWD/pid
auth_type = scram-sha-256
auth_file = $PWD/users
pool_mode = transaction
max_client_conn = 500
ignore_startup_parameters = extra_float_digits
server_login_retry = 0.1
server_tls_sslmode = require
client_tls_sslmode = require
client_tls_key_file = $PWD/key
client_tls_cert_file = $PWD/crt
END
}

if [ "$1" = start ]; then
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key -subj /CN=app01 -out crt
    printf '"app" "%s"\n' "$(ask "$2" -c "select rolpassword from pg_authid where rolname = 'app'")" >users
    printf '%s\n' "$3" >>users
    printf '%s\n' "$4" >pools
    configure "$2"
    exec /usr/sbin/pgbouncer --daemon "$PWD/pgbouncer.ini"
fi

ask "$3" -c checkpoint -c checkpoint
configure "$5"
# Patroni answers only once a second. So the script asks the candidate itself.
promoted='do $$ begin while pg_is_in_recovery() loop perform pg_sleep(0.005); commit; end loop; end $$'
request="{\"leader\": \"$2\", \"candidate\": \"$4\"}"
export request
{
    echo 'PAUSE;'
    printf '%s\n' "\\! curl -sS -m 60 -d \"\$request\" http://$3:8008/switchover </dev/null >&2 &"
    ask "$5" -c "set statement_timeout = '60s'" -c "$promoted" && echo 'RELOAD;'
    echo 'RESUME;'
} | console
