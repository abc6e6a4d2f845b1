/** `bench switchover --recycled`: what WAL files that wait for their next use on the target cost in a switchover. */
import type { Playground } from '../../playground/client.js';
import { shell } from '../backup/backups.js';
import { runNumbers } from '../common/benchmark.js';
import { rolesOf, sql, waitUntilHealthy } from '../cluster/cluster.js';
import {
  measureSwitchover,
  seriesOf,
  type Run,
  type Series,
  type SwitchoverOptions,
} from './switchover-run.js';

export interface RecycledReport {
  readonly bench: 'switchover';
  readonly files: number;
  readonly with_recycled: Series;
  readonly without_recycled: Series;
}

export async function benchRecycled(
  playground: Playground,
  options: SwitchoverOptions & { readonly runs: number; readonly files: number },
): Promise<RecycledReport> {
  const { files, signal } = options;
  await waitUntilHealthy(playground, signal);
  const [plain, recycled]: [Run[], Run[]] = [[], []];
  for (const number of runNumbers(options.runs)) {
    plain.push(await measureSwitchover(playground, options, `${number} without recycled files`));
    await addRecycled(playground, files);
    recycled.push(await measureSwitchover(playground, options, `${number} with recycled files`));
  }
  return {
    bench: 'switchover',
    files,
    with_recycled: seriesOf(recycled, options),
    without_recycled: seriesOf(plain, options),
  };
}

/** Writing that much WAL before each run would take minutes. So this makes files of zeros, as PostgreSQL does, too. */
async function addRecycled(playground: Playground, files: number): Promise<void> {
  const { primary, sync } = await rolesOf(playground);
  // The files begin after a gap, so that none of them is in use.
  const query = `select pg_walfile_name(pg_current_wal_lsn() + 16777216::numeric * (n + 2)) from generate_series(1, ${files}) n`;
  const names = (await sql(playground, primary.name, query)).trim().split('\n').join(' ');
  const script = `cd ${(await sql(playground, sync.name, 'show data_directory')).trim()}/pg_wal; umask 077
    for name in ${names}; do test -e $name || dd if=/dev/zero of=$name bs=1M count=16 conv=fsync status=none; done`;
  await shell(playground, sync.name, script);
}
