/** `npm run demo -- --pacemaker`: shows what pgcm does, with a complete cluster on this machine. */
import type { Playground } from '../../playground/client.js';
import { usageOf } from '../../playground/cli/status.js';
import { repairCluster } from '../cluster/cluster.js';
import { demonstrate } from './demo.js';
import { readArguments, runProgram, UsageError, wholeNumber } from '../cli/program.js';
import { stopwatch, withPlayground } from '../cluster/with-playground.js';

const help = `Usage: npm run demo -- --pacemaker [OPTIONS]

Starts a three-node PostgreSQL cluster and an application host, all on this machine. Clients write to the primary
through PgBouncer. Then \`pgcm failover\` moves the primary to another node. The demo shows the log of \`pgcm failover\`,
and what the clients noticed. At the end, the demo removes the cluster.

Options (default values are in parentheses)
  --keep             if the demo succeeds, keep the cluster, and show commands that you can try
  --name NAME        name of the playground cluster (demo)
  --clients N        number of clients that use PgBouncer on the Postgres nodes (9)
  --app-clients N    number of clients that use PgBouncer on the application host (3)
  --help             show this text

Exit status
  0  the synchronous standby became the primary, and every PgBouncer uses it. Clients that use PgBouncer on the
     Postgres nodes had no failed or lost writes
  1  something went wrong; the reason is on stderr
  2  the command line is wrong
`;

/** The demo failed, and the reasons have been printed. */
class DemoFailed extends Error {}

process.exitCode = await runProgram('demo', async (signal) => {
  const { values, positionals } = readArguments({
    args: process.argv.slice(2),
    options: {
      keep: { type: 'boolean', default: false },
      name: { type: 'string', default: 'demo' },
      clients: { type: 'string', default: '9' },
      'app-clients': { type: 'string', default: '3' },
      help: { type: 'boolean', short: 'h', default: false },
    },
  });
  if (values.help) {
    process.stdout.write(help);
    return 0;
  }
  if (positionals.length > 0)
    throw new UsageError(`unexpected argument '${positionals.join(' ')}' (see --help)`);
  const print = (line: string): void => console.log(line);
  const tell = stopwatch(print);
  const { name, keep } = values;
  const options = {
    clients: wholeNumber('clients', values.clients, 1),
    appClients: wholeNumber('app-clients', values['app-clients'], 1),
    tell,
    print,
    signal,
  };
  try {
    await withPlayground({ name, running: false, keep, log: tell, signal }, async (playground) => {
      const problems = await demonstrate(playground, options);
      for (const problem of problems) console.error(`demo: ${problem}`);
      if (problems.length > 0) throw new DemoFailed();
      tell(
        'success: the synchronous standby is the new primary, every PgBouncer uses it, ' +
          'and the clients that use PgBouncer on the Postgres nodes had no failed or lost writes',
      );
      if (keep) await explain(playground, tell, signal);
    });
    return 0;
  } catch (error) {
    if (error instanceof DemoFailed) return 1;
    throw error;
  }
});

async function explain(
  playground: Playground,
  tell: (line: string) => void,
  signal: AbortSignal,
): Promise<void> {
  tell('waiting until the old primary is a standby');
  await repairCluster(playground, signal);
  console.log(`The cluster keeps running. ${await usageOf(playground)}`);
}
