#!/bin/sh
# PID 1 of a playground's "world". Usage: world-init.sh MARKER COMMAND [ARG...]
#
# The world is a set of namespaces (mount, pid, net, uts, ipc). It contains everything that a playground creates:
# mounts, network links, the namespaces of the hosts, and processes. The kernel removes all these things when this
# process ends. MARKER is a tag on the command line. `playground down` finds this process by the tag, even if
# `playground up` was killed halfway.
#
# PID 1 inherits all orphaned processes and must collect their exit status. A shell does this, but Node does not. So
# this shell is PID 1, and starts the daemon (COMMAND) as its child. The daemon controls the playground's hosts. Nobody
# can control them without it, so this script ends the world when the daemon exits.
set -u
# The daemon creates folders in the hosts' file system. This umask makes those folders readable for all users.
umask 022
shift
ip link set lo up
"$@" &
wait $!
