#!/bin/sh
# Disturb one host. This script runs in the namespaces of the playground.
# Usage: faults.sh PORT COMMAND ARG...
#   PORT  the host's port of the switch
# Commands:
#   drop PERCENT         drop this share of the packets, in each direction
#   pause CGROUP [INIT]  freeze the control group, and drop all packets, because a paused machine's kernel is silent, too.
#                        With INIT, the PID of the host's first process, also move the host's processes into the group.
#   resume CGROUP
set -eu
port=$1 command=$2
shift 2

# Many kernels lack `tc netem`. This classic BPF program loads a random number, and compares it with the limit. It
# returns -1 (ask the next filter) for a higher number, and otherwise 2 (drop).
filter() { # PRIORITY PERCENT
    program="4,32 0 0 4294963256,37 0 1 $((4294967295 * $2 / 100)),6 0 0 4294967295,6 0 0 2"
    tc qdisc replace dev "$port" clsact
    for way in ingress egress; do
        tc filter replace dev "$port" $way pref "$1" handle 1 bpf direct-action bytecode "$program"
        [ "$2" != 0 ] || tc filter delete dev "$port" $way pref "$1"
    done
}

# Repeats until no process has forked meanwhile. A process that has just ended cannot be moved.
gather() { # CGROUP INIT
    nsenter --target "$2" --pid sh -c 'seen=" $$ " before=
        until [ "$seen" = "$before" ]; do
            before=$seen
            for path in "$1"/[0-9]*; do
                pid=${path##*/}
                case $seen in *" $pid "*) continue ;; esac
                seen="$seen$pid "
                echo "$pid" 2>/dev/null >"$0/cgroup.procs" || [ "$pid" != 1 ] || exit
            done
        done' "$1" "/proc/$2/root/proc"
}

case $command in
drop) filter 2 "$1" ;;
pause)
    filter 1 100
    echo 1 >"$1/cgroup.freeze"
    [ $# = 1 ] || gather "$@"
    ;;
resume)
    grep -qs 1 "$1/cgroup.freeze" || exit 0
    # A host that has lost its power may have no port any more.
    filter 1 0 || ! ip link show "$port" >/dev/null
    echo 0 >"$1/cgroup.freeze"
    ;;
esac
