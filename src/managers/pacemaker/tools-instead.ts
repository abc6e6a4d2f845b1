/** What to use instead of the commands that need a native cluster. */
export const toolsInstead = {
  settings: "With Pacemaker, edit PostgreSQL's files on each node",
  reload: 'With Pacemaker, run on each node: SELECT pg_reload_conf()',
  restart:
    'With Pacemaker, restart a standby with `crm_resource --restart --resource RESOURCE --node NODE`, and move the primary with `pgcm failover`',
  rebuild: 'With Pacemaker, see docs/pacemaker.md on how to give a node a new base backup',
  import: 'With Pacemaker, use pg_dump, or set up logical replication yourself',
  upgrade: 'With Pacemaker, stop the resource, and run pg_upgrade yourself',
  backup: 'With Pacemaker, set up pgBackRest yourself, and see docs/archive.md',
  members: 'With Pacemaker, use location constraints',
  maintenance: 'With Pacemaker, run `pgcm failover` if needed, and then: crm_standby --node NODE --update on',
  schedule: 'With Pacemaker, schedule a switchover with: systemd-run --on-calendar TIME pgcm failover',
} as const;
