import { DatabaseError, type Client } from 'pg';
import { sessionRole } from '../records.js';

/** The server has answered as if the session had another state. */
export class WrongState extends Error {}

/** The state changes this often, so a relay that restores an outdated reading gives a wrong answer. */
const insertsPerChange = 5;
/** A prepared statement is missing, exists twice, or means something else. */
const WRONG_STATE = /^(26|42)/;

const STATE = `current_user as role, current_setting('work_mem') as setting,
  current_setting('torture.mark', true) as custom, pg_backend_pid() as pid`;

export interface InsertedRow {
  readonly server: string;
  readonly timeline: string;
}

type Answer = InsertedRow & Readonly<Record<'role' | 'setting' | 'custom' | 'pid', unknown>>;

/** The state of one connection: a role, a setting, a custom setting, and two prepared statements. */
export class SessionState {
  #inserts = 0;
  #expected = '';
  #backend: string | undefined;

  /** @param onMove is called when an answer comes from another backend than the last one */
  constructor(
    private readonly connection: Client,
    private readonly table: string,
    private readonly onMove: () => void,
  ) {}

  /** @throws WrongState */
  async insert(id: number, client: number): Promise<InsertedRow | undefined> {
    const row = await this.#run(id, client).catch((error: unknown) => {
      if (!(error instanceof DatabaseError && WRONG_STATE.test(error.code ?? ''))) throw error;
      throw new WrongState(`${error.code}: ${error.message}`);
    });
    if (row === undefined) return undefined;
    const found = JSON.stringify([row.role, row.setting, row.custom]);
    if (found !== this.#expected) throw new WrongState(`it has set ${this.#expected}, but has ${found}`);
    const backend = JSON.stringify([row.server, row.pid]);
    if (backend !== (this.#backend ?? backend)) this.onMove();
    this.#backend = backend;
    return row;
  }

  async #run(id: number, client: number): Promise<Answer | undefined> {
    const { connection, table } = this;
    // A unique violation could get lost with the connection, so the row counts how often it was sent.
    const text = `insert into ${table} (id, client) values ($1, $2)
      on conflict (id) do update set applied = ${table}.applied + 1 returning server, timeline, ${STATE}`;
    if (this.#inserts === 0) {
      await connection.query(`set role ${sessionRole}`);
      await connection.query(`prepare put as ${text}`);
    }
    if (this.#inserts++ % insertsPerChange === 0) await this.#change(id);
    const query =
      id % 2 === 0 ? `execute put(${id}, ${client})` : { name: 'named', text, values: [id, client] };
    return (await connection.query<Answer>(query)).rows[0];
  }

  async #change(id: number): Promise<void> {
    // SHOW prints a multiple of 1,024 in megabytes, which an odd number never is.
    const [setting, custom] = [`${2 * (id % 1_000) + 1_001}kB`, `row ${id}`];
    await this.connection.query(`set work_mem = '${setting}'`);
    await this.connection.query('select set_config($1, $2, false)', ['torture.mark', custom]);
    this.#expected = JSON.stringify([sessionRole, setting, custom]);
  }
}
