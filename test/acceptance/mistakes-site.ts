/** One side of the comparison in mistakes-routine.test.ts: a server, and an application that writes to it. */
import type { RunResult } from '../../playground/exec.js';
import type { Routine } from './mistakes-routines.js';
import { NO_TIMEOUTS, TIMEOUTS, type Administrator } from './plain-server.js';

const INSERT = 'INSERT INTO public.written DEFAULT VALUES RETURNING id';

const DROP_ALL = String.raw`psql -Xq -v ON_ERROR_STOP=1 app <<END
  SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name ^@ '$NAME';
  SELECT format('ROLLBACK PREPARED %L', gid) FROM pg_prepared_xacts WHERE gid ^@ '$NAME' \gexec
  SELECT format('DROP DATABASE %I (FORCE)', datname) FROM pg_database WHERE datname ^@ '$NAME' \gexec
  DROP TABLE IF EXISTS $NAME; DROP ROLE IF EXISTS $NAME;
END`;

/** Gives a host what the routines need. */
export async function equip(server: Administrator): Promise<void> {
  await server.check(`mkdir space bin
    echo 'touch held; until [ -e released ]; do sleep 0.1; done' >bin/hold; chmod +x bin/hold`);
}

/** A routine that has been started. */
export interface Running {
  readonly result: Promise<RunResult>;
  /** Waits until the script holds or has ended. @returns false if it does neither in time, as behind a lock */
  settles(seconds: number): Promise<boolean>;
  release(): Promise<RunResult>;
  undo(primary: Administrator): Promise<void>;
}

export class Site {
  #started = 0;
  #writer: Promise<RunResult> | undefined;

  /** @param client the application's host */
  constructor(
    private readonly client: Administrator,
    private readonly port: number,
    private readonly password: string,
  ) {}

  /** Creates the tables, and starts a writer that logs in once a second. */
  async open(): Promise<void> {
    await this.client.check(`mkdir writer${this.port}`);
    await this.client.check(
      this.#asApplication(`psql -X "$APP" -c "${TIMEOUTS.map((name) => `ALTER ROLE app SET ${name} = 0;`).join('')}
        CREATE TABLE written (id serial PRIMARY KEY); CLUSTER written USING written_pkey;
        CREATE TABLE filled AS SELECT id, md5(id::text) AS words FROM generate_series(1, 10000) id"`),
    );
    const inserts = String.raw`-c '${INSERT}' -c '\! sleep 0.2' `.repeat(5);
    const loop = `until [ -e stop ]; do psql -XAtq -v ON_ERROR_STOP=1 "$APP" ${inserts} >>ids 2>>errors || sleep 0.2; done`;
    this.#writer = this.client.run(this.#asApplication(loop), 2_400);
  }

  /** Stops the writer. @returns the acknowledged rows that are missing */
  async close(): Promise<string> {
    await this.client.check(this.#asApplication('touch stop'));
    await this.#writer;
    return this.client.check(
      this.#asApplication(`test -s ids; comm -23 <(sort ids) <(psql -XAt "$APP" -c 'TABLE written' | sort)`),
    );
  }

  /** Whether a new client can write. */
  async writes(): Promise<boolean> {
    return (await this.client.run(this.#asApplication(`psql -X "$APP" -c '${INSERT}'`), 3)).status === 0;
  }

  /** Waits until the writer works, and forgets its errors. */
  async calm(): Promise<void> {
    await this.client.check(
      this.#asApplication(`touch ids; want=$(($(wc -l <ids) + 1))
        until [ $(wc -l <ids) -ge $want ]; do sleep 0.05; done; : >errors`),
      90,
    );
  }

  errors(): Promise<string> {
    return this.client.check(
      this.#asApplication("sed -nE '/ERROR|FATAL|error|connection/p' errors | sort | uniq -c"),
    );
  }

  start({ run, undo = '' }: Routine, server: Administrator): Running {
    const name = `routine${++this.#started}_`;
    const enter = `${this.#login()} NAME=${name} PGAPPNAME=routine PGOPTIONS='${NO_TIMEOUTS}' PATH=~/bin:$PATH
      mkdir -p ${name}; cd ${name}`;
    const result = server.run(`${enter}; trap 'touch ended' EXIT; (${run})`, 150);
    const wait = `${enter}; until [ -e held -o -e ended ]; do sleep 0.05; done`;
    return {
      result,
      settles: async (seconds) => (await server.run(wait, seconds)).status === 0,
      release: () => server.check(`${enter}; touch released`).then(() => result),
      undo: async (primary) => {
        // ALTER SYSTEM is not replicated. Other statements fail on a standby.
        if (primary.host !== server.host) await server.run(`${enter}; rm -rf ./*; ${undo}`);
        await primary.check(
          `${enter}; rm -rf ./*; PGOPTIONS+=' -c default_transaction_read_only=off -c role=none'\n${undo}\n${DROP_ALL}`,
        );
      },
    };
  }

  #login(): string {
    return `export PGPASSWORD='${this.password}' APP="host=localhost port=${this.port} dbname=app user=app options=''"`;
  }

  #asApplication(script: string): string {
    return `${this.#login()}; cd writer${this.port}; ${script}`;
  }
}
