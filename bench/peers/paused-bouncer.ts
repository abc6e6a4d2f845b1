/** The strongest peer: Patroni behind PgBouncer, with a script that pauses the clients around the switchover. */
import type { Playground } from '../../playground/client.js';
import { shellWord } from '../../src/util/text/shell-word.js';
import { shell } from '../backup/backups.js';
import { sql } from '../cluster/cluster.js';
import { CROWD_USERS, crowdPools } from '../crowd/site.js';
import { ofKind, type ConnectionMethod } from './contender.js';
import { primaryOf } from '../cluster/replication.js';

const SYNCHRONOUS = `select application_name || ' ' || host(client_addr) from pg_stat_replication where sync_state = 'sync'`;

export function behindPausedBouncer(
  tune: (playground: Playground, signal: AbortSignal) => Promise<void>,
): ConnectionMethod {
  return {
    key: 'patroni_paused_pgbouncer',
    title: 'Patroni, shorter timeouts, PgBouncer paused by a script',
    prepare: async (playground, signal) => {
      await tune(playground, signal);
      const { address } = await primaryOf(playground);
      await script(playground, 'start', address, CROWD_USERS, crowdPools('@HOST@').join('\n'));
    },
    move: async (playground, { name, address }) => {
      const target = (await sql(playground, name, SYNCHRONOUS)).trim().split(' ');
      await script(playground, 'move', name, address, ...target);
    },
    targets: (hosts, clients) =>
      ofKind(hosts, 'app').map(({ name, address }) => ({ name, host: address, port: 6432, clients })),
  };
}

function script(playground: Playground, ...args: readonly string[]): Promise<string> {
  return shell(
    playground,
    'app01',
    `sh /opt/pgcm/bench/peers/paused-bouncer.sh ${args.map(shellWord).join(' ')}`,
  );
}
