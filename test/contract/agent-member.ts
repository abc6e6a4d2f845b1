import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import {
  appendFileSync,
  chmodSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import type { DataProcess } from '../../src/adapters/postgres/process/processes.js';
import { packageFile } from '../../src/util/files/package-root.js';
import { eventually } from '../support/eventually.js';
import { NativeMember, type Place } from './native-member.js';
import { dataTemplate } from './postgres-data.js';

/** SQL that creates a test table and the replication role. The role gets the privileges listed in docs/pacemaker.md. */
const ROLES = [
  'CREATE ROLE replicator LOGIN REPLICATION;',
  'GRANT EXECUTE ON FUNCTION pg_ls_dir(text, boolean, boolean) TO replicator;',
  'GRANT EXECUTE ON FUNCTION pg_stat_file(text, boolean) TO replicator;',
  'GRANT EXECUTE ON FUNCTION pg_read_binary_file(text) TO replicator;',
  'GRANT EXECUTE ON FUNCTION pg_read_binary_file(text, bigint, bigint, boolean) TO replicator;',
  'CREATE TABLE t (who text);',
];

const createData = dataTemplate({ initdb: ['--wal-segsize=1'], sql: ROLES });

export const AGENT = packageFile('agent', 'postgresql');

/** The exit statuses of resource agents. */
export const OCF = {
  success: 0,
  generic: 1,
  unimplemented: 3,
  installed: 5,
  configured: 6,
  notRunning: 7,
  runningPromoted: 8,
} as const;

export type Action = 'start' | 'stop' | 'promote' | 'demote' | 'monitor' | 'validate-all' | 'meta-data';
export type Parameters = Readonly<Record<string, string>>;

export interface Outcome {
  readonly status: number;
  readonly stdout: string;
  /** The agent's stderr. It includes the reason that crm_mon shows for a failed action. */
  readonly said: string;
}

export interface AgentPlace extends Place {
  /** All members, as in the option cluster-members. */
  readonly all: readonly string[];
}

/**
 * A node of a cluster with Pacemaker: its `pgcm supervise`, and its PostgreSQL. The test calls the resource agent as
 * Pacemaker would. Stub scripts stand in for the command-line tools of Pacemaker and Corosync.
 */
export class AgentMember extends NativeMember {
  /** The resource parameters that are passed to every call of the agent. */
  parameters: Parameters = {};
  readonly #count: number;

  constructor({ all, ...place }: AgentPlace) {
    super({
      ...place,
      settings: {
        'cluster-manager': 'pacemaker',
        'pacemaker-agent': 'pgcm',
        'cluster-members': all,
        'member-address': '',
        'standby-conninfo': '',
        ...place.settings,
      },
    });
    this.#count = all.length;
    createData(this.data);
    const settings = `shared_buffers = 16MB\nmax_wal_size = 64MB\nunix_socket_directories = '${this.folder}'\n`;
    appendFileSync(join(this.data, 'postgresql.conf'), settings);
    const access = 'local all all trust\nhost all,replication all 127.0.0.0/8 trust\n';
    writeFileSync(join(this.data, 'pg_hba.conf'), access);
    this.#makeTools(all);
  }

  get socket(): string {
    return join(this.folder, 'agent.sock');
  }

  override get path(): string {
    return `${join(this.folder, 'tools')}:${super.path}`;
  }

  #makeTools(all: readonly string[]): void {
    mkdirSync(join(this.folder, 'tools'));
    const calls = join(this.folder, 'calls');
    writeFileSync(calls, '');
    chmodSync(calls, 0o666);
    this.tool('attrd_updater', `echo "$*" >>${calls}`);
    this.tool('crm_node', `echo ${this.name}`);
    const nodes = all.map((entry, i) => {
      const [name = ''] = entry.split('=');
      return `<node name="${name}" id="${i + 1}" online="true" unclean="false"/>`;
    });
    const summary = `<summary><current_dc present="true" name="${this.name}" with_quorum="true"/></summary>`;
    const mon = `${summary}<nodes>${nodes.join('')}</nodes><resources><clone id="msPostgresql"/></resources>`;
    this.tool('crm_mon', `echo '<pacemaker-result>${mon}</pacemaker-result>'`);
    const addresses = all.map((entry) => entry.split('=')[1]).join(' ');
    this.tool('corosync-cfgtool', `set -- "$2" ${addresses}; shift "$1"; echo "$1"`);
  }

  /** Installs a stub script in place of a program that pgcm calls. */
  tool(name: string, script: string): void {
    writeFileSync(join(this.folder, 'tools', name), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  }

  /** The last value that pgcm set for this Pacemaker node attribute. Values set before `forget()` are ignored. */
  sent(what: 'score' | 'state' | 'data-status'): string | undefined {
    const name = what === 'score' ? 'master-pgsql' : `pgsql-${what}`;
    const text = readFileSync(join(this.folder, 'calls'), 'utf8');
    return [...text.matchAll(new RegExp(`^--name ${name} --update=(.*)$`, 'gm'))].at(-1)?.[1];
  }

  /** Keeps running the `monitor` action, as Pacemaker would, until pgcm sets the node attribute to `value`. */
  async sends(what: 'score' | 'state' | 'data-status', value: string): Promise<void> {
    const isSent = async (): Promise<boolean> => {
      await this.run('monitor');
      return this.sent(what) === value;
    };
    const options = { limit: 60_000, every: 20, what: `${this.name} sends ${value} as its ${what}` };
    await eventually(isSent, options).catch((error: unknown) => {
      throw new Error(`${String(error)}; the last value sent was ${this.sent(what)}\n${this.lastLines()}`);
    });
  }

  forget(): void {
    writeFileSync(join(this.folder, 'calls'), '');
  }

  /** The environment that Pacemaker gives the agent. */
  environment(parameters: Parameters = {}): NodeJS.ProcessEnv {
    const all: Parameters = {
      CRM_meta_on_node: this.name,
      // The interval tells the agent why Pacemaker calls `monitor`. Above 0, the call is the recurring health check.
      // With 0, the call is a one-off check of whether PostgreSQL is running.
      CRM_meta_interval: '3000',
      CRM_meta_clone_max: String(this.#count),
      pgdata: this.data,
      socket: this.socket,
      ...this.parameters,
      ...parameters,
    };
    return {
      PATH: this.path,
      OCF_ROOT: '/usr/lib/ocf',
      OCF_RESOURCE_INSTANCE: 'pgsql',
      OCF_RESOURCE_TYPE: 'postgresql',
      ...Object.fromEntries(Object.entries(all).map(([name, value]) => [`OCF_RESKEY_${name}`, value])),
    };
  }

  async run(action: Action, parameters: Parameters = {}): Promise<Outcome> {
    const child = spawn(AGENT, [action], {
      env: this.environment(parameters),
      stdio: ['ignore', 'pipe', 'pipe'],
      timeout: 120_000,
      killSignal: 'SIGKILL',
    });
    let [stdout, said] = ['', ''];
    child.stdout.setEncoding('utf8').on('data', (text: string) => (stdout += text));
    child.stderr.setEncoding('utf8').on('data', (text: string) => (said += text));
    const status = await new Promise<number>((resolve, reject) =>
      child.once('error', reject).once('close', (code) => resolve(code ?? -1)),
    );
    return { status, stdout, said };
  }

  /** Runs an action, and checks its exit status. */
  async expect(action: Action, status: number, parameters: Parameters = {}): Promise<Outcome> {
    const outcome = await this.run(action, parameters);
    const what = `${action} on ${this.name} exited with status ${outcome.status}, not ${status}`;
    assert.equal(outcome.status, status, `${what}: ${outcome.said}\n${this.lastLines()}`);
    return outcome;
  }

  async ok(action: Action, parameters: Parameters = {}): Promise<Outcome> {
    return this.expect(action, OCF.success, parameters);
  }

  /** Waits until the `monitor` action exits with this status. */
  async becomes(status: number, parameters: Parameters = {}): Promise<Outcome> {
    let last: Outcome | undefined;
    await eventually(
      async () => {
        last = await this.run('monitor', parameters);
        return last.status === status;
      },
      { limit: 60_000, every: 50, what: `monitor on ${this.name} exits with status ${status}` },
    ).catch((error: unknown) => {
      throw new Error(`${String(error)}; the last result was ${JSON.stringify(last)}\n${this.lastLines()}`);
    });
    return last ?? assert.fail();
  }

  /** Repeats a query until its answer is the expected one. */
  async gives(sql: string, expected: string): Promise<void> {
    let last = '';
    await eventually(async () => (last = await this.ask(sql).then(String, String)) === expected, {
      limit: 60_000,
      every: 50,
      what: `on ${this.name}, the query "${sql}" returns ${expected}`,
    }).catch((error: unknown) => {
      throw new Error(`${String(error)}; the last answer was '${last}'\n${this.lastLines()}`);
    });
  }

  /**
   * Finds the processes of PostgreSQL. The inherited method lists only the processes of the current user. That is not
   * enough here, because the test runs as root, and PostgreSQL runs as another user.
   */
  override processes(): Promise<readonly DataProcess[]> {
    const pids = readdirSync('/proc').filter((name) => {
      try {
        return /^\d+$/.test(name) && readlinkSync(`/proc/${name}/cwd`) === this.data;
      } catch {
        // The process has just exited.
        return false;
      }
    });
    return Promise.resolve(pids.map((pid) => ({ pid: Number(pid), started: '' })));
  }

  killPostmaster(): void {
    process.kill(this.postmaster, 'SIGKILL');
  }

  get serverLog(): string {
    const file = join(this.folder, 'postgresql.log');
    return existsSync(file) ? readFileSync(file, 'utf8') : '';
  }
}
