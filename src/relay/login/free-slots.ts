import { spareSlots } from '../../domain/relay/lanes.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import { askCatalog, statement } from '../state/questions.js';
import type { Backend } from '../wire/backend.js';
import { LoginRefusal } from './refusal.js';

const SLOTS = statement(`SELECT current_setting('max_connections'),
  current_setting('superuser_reserved_connections')::int + coalesce(current_setting('reserved_connections', true)::int, 0)
  + (SELECT sum(pg_stat_get_db_numbackends(oid)) FROM pg_database)`);

/** With this many free connections, an answer holds for `LASTS`. The logins of all hosts cannot take them that quickly. */
const PLENTY = 100;
const LASTS: Milliseconds = 250;

/** The hosts share max_connections without knowing of each other. So each asks the server before it takes one of the last. */
export class FreeSlots {
  readonly #ampleUntil = new Map<string, Milliseconds>();

  /** @throws LoginRefusal if this new backend should make room again */
  async requireRoom(backend: Backend): Promise<void> {
    const { server, parameters } = backend;
    if (parameters.get('is_superuser') === 'on' || monotonic() < (this.#ampleUntil.get(server.host) ?? 0))
      return;
    const [row] = await askCatalog(backend, SLOTS).catch(() => []);
    if (row === undefined) return;
    const [total, taken] = [Number(row[0]), Number(row[1])];
    const free = total - taken - spareSlots(total);
    if (free >= PLENTY) this.#ampleUntil.set(server.host, monotonic() + LASTS);
    if (free < 0)
      throw new LoginRefusal(
        '53300',
        `too many clients: the last of max_connections = ${total} are kept for pgcm. Run pgcm status`,
      );
  }
}
