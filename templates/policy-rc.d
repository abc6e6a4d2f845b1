#!/bin/sh
# Written by pgcm. `pgcm leave` removes this file.
# An update of the package pgbouncer would restart it, and so disconnect its clients. `pgcm restart --pending` does that
# at a time that you choose. For all other services, this file changes nothing.
while [ "${1#--}" != "$1" ]; do shift; done
case "$1 $2" in
'pgbouncer restart' | 'pgbouncer.service restart')
    [ -e /etc/pgcm/config.toml ] && [ -x /usr/bin/pgcm ] && systemctl is-active --quiet pgbouncer.service && exit 101
    ;;
# The parentheses mean that the service is disabled.
*' ('*) exit 101 ;;
esac
exit 0
