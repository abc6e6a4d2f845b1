/** The rejoin of `bench size` with Patroni: the same data, disk, writers and power loss. */
import { sql, waitUntilNothingMissing } from '../cluster/cluster.js';
import { missingReplication, primaryOf } from '../cluster/replication.js';
import { withPlayground, type PlaygroundChoice } from '../cluster/with-playground.js';
import { patroni } from '../peers/patroni.js';
import { bootAndRejoin, saveEverywhere, untilReplayed } from './return.js';
import { fill, killWhileWriting, makeDirty, WAL_SETTINGS, type Shape } from './size-data.js';
import type { Details } from './size-table.js';
import { whileWriting } from './writers.js';

const PID = 'cat /run/node/services/patroni/pid';

export function patroniRejoin(
  { name, up, log, signal }: PlaygroundChoice,
  shape: Shape,
  runs: number,
): Promise<Details[]> {
  const choice = { name: `${name}-peer`, running: false, keep: false, log, signal };
  // If the WAL for its rewind is gone, Patroni waits for ever.
  const patience = (3 + 2 * shape.gigabytes) * 60_000;
  // Patroni keeps no slot for a member that is down.
  const settings = { ...WAL_SETTINGS, wal_keep_size: `${Math.ceil(Math.max(2, shape.gigabytes) * 256)}MB` };
  return withPlayground(
    { ...choice, up: { ...patroni.up, release: up?.release, isOnDisk: true } },
    async (playground) => {
      await patroni.begin(playground, signal);
      await patroni.methods.find(({ choosesHost }) => choosesHost)?.prepare?.(playground, signal);
      const nodes = await playground.hosts('postgres');
      for (const node of nodes) {
        for (const [setting, value] of Object.entries(settings))
          await sql(playground, node.name, `alter system set ${setting} = '${value}'`);
        await sql(playground, node.name, 'select pg_reload_conf()');
      }
      log(`Patroni's databases have ${await fill(playground, await primaryOf(playground), shape)} MB`);
      await saveEverywhere(playground, signal);
      const rejoins: Details[] = [];
      while (rejoins.length < runs) {
        const lost = await primaryOf(playground);
        await makeDirty(playground, lost.name);
        await waitUntilNothingMissing(() => missingReplication(playground), patience, signal);
        await untilReplayed(playground, signal);
        // A dead host closes no connection, so these clients must give up by themselves.
        const impatient = `host=${lost.address} keepalives_idle=1 keepalives_interval=1 tcp_user_timeout=3000`;
        await whileWriting(playground, impatient, signal, () => killWhileWriting(playground, lost.name));
        await waitUntilNothingMissing(() => primaryOf(playground).then(() => undefined), patience, signal);
        const { address } = await primaryOf(playground);
        const { result } = await whileWriting(playground, `host=${address}`, signal, () =>
          bootAndRejoin(playground, lost.name, PID, signal, patience),
        );
        rejoins.push(result);
      }
      return rejoins;
    },
  );
}
