import { itemsOfFile } from '../../adapters/pgbouncer/ini-file.js';
import { parametersOf } from '../../adapters/pgbouncer/ini-syntax.js';
import type { Row } from '../../adapters/postgres/client/connection.js';
import type { PostgresRouteProbe } from '../../adapters/postgres/client/route-probe.js';
import { whyRefused } from '../../adapters/postgres/roles/refusals.js';
import type { ConfigOf } from '../../config/options.js';
import { PgcmError } from '../../domain/errors.js';
import { usersIn } from '../../domain/routing/client-names.js';
import type { RefusalSource } from '../../proxy/pools/refusal-watch.js';
import { LARGE_FILE, readUserBytes } from '../../util/files/user-file.js';
import { untilChanged } from '../../util/tasks/remembered.js';

/** Undefined if the site keeps PgBouncer's list of users itself. */
export function refusalSource(
  config: Pick<ConfigOf<'proxy'>, 'pgbouncer-users-file' | 'pgbouncer-config-file'>,
  probe: Pick<PostgresRouteProbe, 'borrow'>,
): RefusalSource | undefined {
  const file = config['pgbouncer-users-file'];
  if (file === '') return undefined;
  const namesIn = untilChanged((text: string) => usersIn(text).map(({ name }) => name));
  return {
    async known(signal) {
      const items = await itemsOfFile(config['pgbouncer-config-file'], signal);
      const values = items.flatMap((item) =>
        item.kind === 'entry' ? [[item.key, item.value] as const, ...(parametersOf(item.value) ?? [])] : [],
      );
      if (values.some(([name, value]) => name === 'auth_user' && value !== '')) return undefined;
      // The pools of a database with `user=` have that role, whoever their clients are.
      const forced = values.flatMap(([name, value]) => (name === 'user' ? value : []));
      const users = await readUserBytes(file, { limit: LARGE_FILE, signal });
      return new Set([...namesIn(users.toString()), ...forced]);
    },
    why(primary, names, signal) {
      const query = async (sql: string): Promise<readonly Row[]> => {
        const rows = await probe.borrow(primary, sql, signal);
        if (rows === undefined) throw new PgcmError('unavailable', 'the probe has no connection');
        return rows;
      };
      return whyRefused({ query }, names);
    },
  };
}
