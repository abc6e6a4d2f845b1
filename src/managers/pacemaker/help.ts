/** The help text of `pgcm cluster-config`. Add no imports to this file: every pgcm command would have to load them. */
export const clusterConfigHelp = {
  summary: "print Pacemaker's configuration for pgcm's own agent",
  examples: ['pgcm cluster-config crm | crm configure load update -', 'pgcm cluster-config pcs | sh'],
  about: [
    'Prints a configuration that defines a promotable clone of ocf:pgcm:postgresql and sets the required cluster ' +
      'properties. To load this configuration with crmsh, run `pgcm cluster-config crm | crm configure load update -`. ' +
      'To load it with pcs, run `pgcm cluster-config pcs | sh`. ' +
      '`pgcm cluster-config` itself changes nothing. Its output includes no fencing devices.',
    'First install the agent on every node (docs/pacemaker.md). This command needs --cluster-members ' +
      'and --postgres-data-dir.',
    'A flag for a setting of PostgreSQL, such as --postgres-port or --sync-mode, adds a parameter to the resource. ' +
      'pgcm supervise still uses its own option. A member whose option differs from the parameter does not start.',
  ],
};
