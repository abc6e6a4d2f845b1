/** What to use instead of the commands that need a native cluster. */
export const toolsInstead = {
  settings: 'With Patroni, use: patronictl edit-config',
  reload: 'With Patroni, use: patronictl reload CLUSTER',
  restart:
    'With Patroni, restart a standby with `patronictl restart CLUSTER MEMBER`, and move the primary with `pgcm failover`',
  rebuild: 'With Patroni, use: patronictl reinit CLUSTER MEMBER',
  import: 'With Patroni, use pg_dump, or set up logical replication yourself',
  upgrade: 'With Patroni, run pg_upgrade yourself, as the manual of Patroni describes',
  backup:
    'With Patroni, set up pgBackRest yourself, and set its archive_command with: patronictl edit-config',
  members: 'With Patroni, set the tags failover_priority and nofailover',
  maintenance: 'With Patroni, use: patronictl pause',
  schedule: 'With Patroni, schedule a switchover with: systemd-run --on-calendar TIME pgcm failover',
} as const;
