/** For the commands of patronictl that pgcm lacks: what to run instead. Add no imports: every pgcm command loads this file. */
export const equivalents = {
  tool: 'patronictl',
  commands: new Map([
    ['list', 'pgcm status'],
    ['topology', 'pgcm status --verbose'],
    ['pause', 'pgcm maintenance on'],
    ['resume', 'pgcm maintenance off'],
    ['reinit', 'pgcm rebuild MEMBER'],
    ['edit-config', 'pgcm config edit'],
    ['flush', 'pgcm cancel ID (pgcm operations lists the IDs)'],
    ['dsn', 'pgcm show-uri'],
    ['query', 'psql "$(pgcm show-uri)"'],
    ['scaffold', 'pgcm init --existing DATA_DIRECTORY --dry-run'],
    ['configure', 'pgcm show-config (the options are in /etc/pgcm/config.toml)'],
    ['promote-cluster', 'pgcm init --from-backup KIT, on the follower (first read docs/second-site.md)'],
    ['demote-cluster', 'pgcm init --from-backup KIT --follow, on a new host (see docs/second-site.md)'],
  ]) as ReadonlyMap<string, string>,
};
