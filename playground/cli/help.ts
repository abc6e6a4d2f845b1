export const help = `Usage: npm run playground -- COMMAND [OPTIONS]

Runs a complete PostgreSQL cluster on this machine. It includes etcd, PgBouncer and pgcm. Either Pacemaker,
Patroni or pgcm itself runs PostgreSQL. Each host is a set of Linux namespaces with its own disk and its own network.
The packages and settings of this machine stay as they are.

Commands (NODE is the name of a host, for example pg01 or app01)
  up                   start a cluster and wait until it works
  down                 remove the cluster completely, even after an \`up\` that failed or was interrupted
  status               show which hosts are running, and which node is the primary
  exec NODE [CMD...]   run a command on a host, or open a shell if you give no command
  psql NODE [ARGS...]  run psql as the user postgres on a Postgres node
  add NODE             only with --installed or --empty: boot one more empty host, which has the packages in /root
  kill NODE            cut the power of a host; the host stops at once and closes no connections
  start NODE           switch a host on again, with the data on its disk
  cut NODE             unplug the network cable of a host; in a Pacemaker cluster, Pacemaker then fences
                       (powers off) an unplugged Postgres node
  heal NODE            plug the network cable of a host back in; a host that was powered off still needs \`start\`
  drop NODE PERCENT    drop this share of a host's packets, in each direction; 0 repairs the cable
  pause NODE           pause a host, as a hypervisor does: nothing runs, and no packet is answered
  resume NODE          let a paused host run again
  disk NODE STATE      only after \`up --disks losing\`: change the disks of a host. STATE is one of:
                         cloud        a sync takes about 1 ms, and the disk moves 125 MB/s
                         slow TIME    each flush takes this long, for example 50ms
                         hang [TIME]  every request waits, until this time is over (60s)
                         fail         every request fails, until \`kill\` and \`start\`
                         ok           ends cloud, slow and hang
  fencing ok|fail      'fail' breaks the fencing device, so that Pacemaker cannot power off a node;
                       'ok' repairs the device
  layer ensure         fill the package cache with the Debian packages for the hosts, unless they are already cached
  layer exec -- CMD    run a command in a temporary root file system with the cached packages, without a network
  purge                like \`down\`, and also delete the cached packages

Options (default values are in parentheses)
  --name NAME          name of the playground (main); playgrounds with different names can run at the same time
  --json               print the status as JSON
  --only DISK          with \`disk\`: change only the disk 'data' (PostgreSQL) or 'state' (etcd and pgcm)
  --help               show this text

Options of \`up\`
  --cluster KIND       the cluster manager: pacemaker (the default), patroni or native. With native, pgcm itself runs
                       PostgreSQL. pgcm and PgBouncer always run on the application hosts. With pacemaker or native,
                       they also run on the Postgres nodes.
  --nodes N            number of Postgres nodes, 1 to 9 (3); they are called pg01, pg02, ...
  --apps N             number of application hosts, which are called app01, app02, ...
                       N is 0 to 9 (default: 1). With Patroni, N is 1 to 9 (default: 2).
  --agent NAME         only with Pacemaker: the resource agent for PostgreSQL (default: pgcm).
                       'pgcm' is pgcm's own agent, and 'stock' is ocf:heartbeat:pgsql.
  --patroni NAME=VALUE only with Patroni: a setting of Patroni, for example ttl=20. You can repeat this option.
                       For asynchronous replication, use --patroni synchronous_mode=false.
  --release NAME       Debian release of the hosts: bookworm or trixie
                       (default: $PGCM_RELEASE if it is set, otherwise the release of this machine)
  --installed          boot real Debian hosts with systemd, and install pgcm there as described in README.md. This
                       takes two minutes. The hosts are pg01, pg02, pg03 and app1.
                       With PGCM_POSTGRESQL=15, the cluster gets that older version, so you can try pgcm upgrade.
  --empty              like --installed, but do not install pgcm. The packages are in /root.
  --rhel               with one of these two: the hosts imitate Rocky Linux, and pgcm comes as an RPM. Needs rpmbuild.
  --disks KIND         keeping (the default) or losing. Losing disks lose unsynced data in \`kill\`, and obey \`disk\`.
                       They need FUSE and loop devices.
  --timeout SECONDS    how long to wait until the cluster works (180)
  --keep-on-failure    if the cluster does not start, do not remove the playground, so that you can look for the cause

Environment variables
  PGCM_RELEASE           Debian release of the hosts; demo, bench, torture and npm test also use this variable
  PGCM_PLAYGROUND_CACHE  directory for the packages (/var/cache/pgcm-playground); needs about 1 GB on a local disk
  PGCM_PLAYGROUND_DIR    directory for sockets and logs (/run/pgcm-playground)

Exit status
  0  the command succeeded
  1  the command failed; the reason is on stderr
  2  the command or an option is wrong
  \`exec\`, \`psql\` and \`layer exec\` return the exit status of the command that they ran.
`;
