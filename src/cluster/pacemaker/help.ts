/** The help text of `pgcm cluster-config`. Every command loads this file, so it must import nothing. */
export const clusterConfigHelp = {
  summary: "print Pacemaker's configuration for pgcm's own resource agent",
  about: [
    'Prints the resource ocf:pgcm:postgresql as a promotable clone, and the cluster properties that it needs. To load ' +
      'this configuration with crmsh, run `pgcm cluster-config crm | crm configure load update -`. To load it with pcs, run ' +
      '`pgcm cluster-config pcs | sh`. `pgcm cluster-config` itself changes nothing. Its output includes no fencing devices.',
    'First install the agent on every node (docs/install-agent.md). This command needs --cluster-members ' +
      'and --postgres-data-dir.',
  ],
};
