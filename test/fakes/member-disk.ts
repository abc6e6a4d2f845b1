import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  realpathSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import type { ServerOptions } from '../../src/adapters/postgres/options.js';
import { parseAddress } from '../../src/domain/address.js';
import type { Upstream } from '../../src/domain/server.js';

export const pg01 = { name: 'pg01', address: parseAddress('10.0.0.1'), port: 5432 } as Upstream;

const LIMITS = ['connections', 'worker_processes', 'wal_senders', 'prepared_xacts', 'locks_per_xact'];

/** The member pg02 in a temporary folder, with one table in its data directory and one in a tablespace. Scripts replace PostgreSQL's programs. */
export class MemberDisk {
  readonly #root: string = realpathSync(mkdtempSync(join(tmpdir(), 'pgcm-disk-')));
  readonly options = {
    ...{
      member: 'pg02',
      dataDirectory: this.at('data'),
      stateDirectory: this.at('state'),
      binDir: this.at('bin'),
    },
    ...{ configFile: '', standbyUser: 'standby', standbyConninfo: '' },
    local: { timeout: 30_000, port: 5432, socketDir: this.at('state'), user: 'pgcm' },
  } as ServerOptions;

  constructor() {
    for (const path of ['data/PG_VERSION', 'data/base/table', 'fast/PG_15_1/table', 'fast/dump'])
      this.put(path, '15');
    this.put('data/postgresql.conf', 'work_mem = 5MB');
    for (const path of ['data/pg_wal', 'state']) mkdirSync(this.at(path));
    this.link('data/pg_tblspc/9', 'fast');
    this.control(1);
    this.primary();
    this.program('pg_controldata', 'cat "$2/global/pg_control"');
    this.program('postgres', 'echo off');
    this.program(
      'psql',
      `case "$*" in *BASE_BACKUP*) exec ${this.at('bin/read')} ;; esac; cat ${this.at('answer')}`,
    );
    this.program('read', 'echo "WARNING:  01000: skipping special file" >&2');
    this.program('pg_basebackup', 'mkdir "$2/base"; touch "$2/base/new" "$2/PG_VERSION"');
  }

  at(path: string): string {
    return join(this.#root, path);
  }

  has(path: string): boolean {
    return existsSync(this.at(path));
  }

  get hasTables(): boolean {
    return this.has('data/base/table') && this.has('data/pg_tblspc/9/PG_15_1/table');
  }

  put(path: string, content: string | Buffer = ''): void {
    mkdirSync(dirname(this.at(path)), { recursive: true });
    writeFileSync(this.at(path), content, { mode: 0o700 });
  }

  link(path: string, to: string): void {
    mkdirSync(dirname(this.at(path)), { recursive: true });
    symlinkSync(this.at(to), this.at(path));
  }

  program(name: string, script: string): void {
    this.put(`bin/${name}`, `#!/bin/sh\n${script}\n`);
  }

  /** What the primary answers to any query. */
  primary(change: object = {}): void {
    const wal = {
      systemIdentifier: '7',
      checkpointTimeline: 1,
      primary: { timeline: 1, flushed: '0/9000', history: null },
    };
    this.put(
      'answer',
      JSON.stringify({ ...wal, found: [], segmentSize: 2 ** 24, files: 0, hasTargets: true, ...change }),
    );
  }

  control(timeline: number, data = 'data', system = '7'): void {
    const lines = [
      `Database system identifier: ${system}`,
      'Database cluster state: shut down',
      `Latest checkpoint's TimeLineID: ${timeline}`,
      'Latest checkpoint location: 0/1000',
      "Latest checkpoint's REDO location: 0/1000",
      "Min recovery ending loc's timeline: 0",
      'Minimum recovery ending location: 0/0',
      'Backup start location: 0/0',
      'Bytes per WAL segment: 16777216',
      ...LIMITS.map((name) => `max_${name} setting: 9`),
    ];
    this.put(`${data}/global/pg_control`, lines.join('\n'));
  }

  remove(path = ''): void {
    rmSync(this.at(path), { recursive: true, force: true });
  }
}
