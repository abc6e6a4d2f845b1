import type { Hosts } from '../../playground/hosts/hosts.js';
import { readmeHosts } from '../../playground/hosts/installed.js';
import { spread, type Spread } from '../common/measure.js';

export const PSQL = 'psql -XAtq -v ON_ERROR_STOP=1';
const SOURCE = `${readmeHosts.app1}:5499`;
export const APP = 'postgresql://app:app@localhost:6432/app';

const CREATE_SOURCE = `cd /var/lib/postgresql; PATH=$(echo /usr/lib/postgresql/*/bin):$PATH
  initdb --pgdata source --no-sync --encoding UTF8 --locale C.UTF-8 >&2; cd source
  openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=source -addext subjectAltName=IP:${readmeHosts.app1} -keyout server.key -out server.crt
  echo 'hostssl all all all scram-sha-256' >>pg_hba.conf
  printf '%s\\n' port=5499 ssl=on "listen_addresses='*'" wal_level=logical >>postgresql.conf
  cat server.crt`;

/** A unit of its own outlives the command. Before PostgreSQL 16, the way back needs a superuser. */
const START_SOURCE = `systemd-run --unit source --uid postgres --service-type notify /usr/lib/postgresql/*/bin/postgres -D /var/lib/postgresql/source &&
  runuser -u postgres -- ${PSQL} -p 5499 -c "CREATE USER app PASSWORD 'app'; CREATE USER mover SUPERUSER PASSWORD 'mover'" -c 'CREATE DATABASE app OWNER app'`;

const WRITE = `until [ -e /run/stop-writing ]; do echo "insert into t2 (pad) values ('') returning id;"; sleep 0.05; done |
  psql -XAtq ${APP} -c '\\timing on' -f - 2>&1 || true`;

export const DIRECT = `postgresql://app:app@${SOURCE}/app`;
export const AS_POSTGRES = 'runuser -u postgres -- bash -euo pipefail';

export interface Moves {
  readonly errors: number;
  readonly lost: number;
  readonly pause_ms: Spread;
}

/** The README's cluster, and the source of an import on app1. */
export class InstalledImport {
  readonly #hosts: Hosts;
  readonly #print: (line: string) => void;
  readonly #signal: AbortSignal;
  readonly #written: string[] = [];

  constructor(hosts: Hosts, print: (line: string) => void, signal: AbortSignal) {
    this.#hosts = hosts;
    this.#print = print;
    this.#signal = signal;
  }

  run(host: string, command: string, input = ''): Promise<string> {
    return this.#hosts.check(host, `cd /; ${command}`, { input, timeoutMs: 1_800_000, signal: this.#signal });
  }

  /** Prints the output. @returns the milliseconds */
  async timed(command: string, input = '', host = 'pg01'): Promise<number> {
    const began = performance.now();
    const output = await this.run(host, command, input);
    const elapsed = Math.round(performance.now() - began);
    this.#print(`${output}(${elapsed} ms)`);
    return elapsed;
  }

  /** @param schema it must create the table t2, for `move` */
  async createSource(schema: string): Promise<void> {
    const certificate = await this.run('app1', AS_POSTGRES, CREATE_SOURCE);
    for (const host of ['pg01', 'pg02', 'pg03'])
      await this.run(host, 'cat >/root/source.crt; echo mover:mover >/root/passwords', certificate);
    await this.run('app1', START_SOURCE);
    await this.run('app1', `${PSQL} ${DIRECT}`, schema);
  }

  /** pg01 must be the primary. @returns the milliseconds of pg_dump | psql */
  async dumpAndRestore(): Promise<number> {
    const elapsed = await this.timed(
      AS_POSTGRES,
      `createdb plain; pg_dump postgresql://mover:mover@${SOURCE}/app | ${PSQL} -o /dev/null plain`,
    );
    await this.run('pg01', AS_POSTGRES, 'dropdb --force plain');
    return elapsed;
  }

  copy(host = 'pg01'): Promise<number> {
    return this.timed(
      `pgcm import copy 'postgresql://mover@${SOURCE}?sslrootcert=/root/source.crt' --passwords-file /root/passwords`,
      '',
      host,
    );
  }

  /** Moves the clients to the cluster and back in turn, while a pooled client writes. @returns the milliseconds of the command */
  async move(): Promise<number> {
    await this.run('app1', 'rm -f /run/stop-writing');
    const move = this.timed(`pgcm import ${this.#written.length % 2 === 0 ? 'switch' : 'back'}`);
    const [output, elapsed] = await Promise.all([
      this.run('app1', WRITE),
      move.finally(() => this.run('app1', 'touch /run/stop-writing')),
    ]);
    if (!/^\d+$/m.test(output)) throw new Error(`the client has written nothing: ${output}`);
    this.#written.push(output);
    return elapsed;
  }

  /** Ends the import. @returns what the client has seen in all moves */
  async finish(): Promise<Moves> {
    await this.timed(this.#written.length % 2 === 1 ? 'pgcm import finish' : 'pgcm cancel import');
    const found = new Set((await this.run('app1', `${PSQL} ${APP} -c 'select id from t2'`)).split('\n'));
    const lines = this.#written.flatMap((output) => output.split('\n'));
    const longest = (output: string): number =>
      Math.max(...[...output.matchAll(/^Time: ([\d.]+)/gm)].map(([, ms]) => Number(ms)));
    return {
      errors: lines.filter((line) => /error|fatal|was lost/i.test(line)).length,
      lost: lines.filter((line) => /^\d+$/.test(line) && !found.delete(line)).length,
      pause_ms: spread(this.#written.map(longest)),
    };
  }
}
