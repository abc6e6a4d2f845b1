import { open, stat } from 'node:fs/promises';
import { hostname, loadavg, machine, release, totalmem } from 'node:os';
import { basename, dirname, join, resolve } from 'node:path';
import { versions } from 'node:process';
import type { Loaded } from '../../config/load.js';
import { declaration, optionNames, type Config } from '../../config/options.js';
import { PgcmError } from '../../domain/errors.js';
import type { Milliseconds } from '../../domain/time.js';
import { settingsOf } from '../../adapters/pgbouncer/endpoints/derive.js';
import { DEFAULT_LOG_FILE } from '../../adapters/postgres/options.js';
import { places } from '../../setup/places.js';
import { runWithDeadline } from '../../util/time/deadline.js';
import { exec } from '../../util/exec.js';
import { ifExists } from '../../util/files/if-exists.js';
import { roundedSize } from '../../util/text/sizes.js';
import { LARGE_FILE, readUserBytes } from '../../util/files/user-file.js';
import { buildId, version } from '../../util/version.js';
import type { Part } from './parts.js';
import { withoutComments, withoutStatements } from './redact.js';

const LIMIT: Milliseconds = 30_000;
const LOG_LINES = 5_000;
const LOG_BYTES = 1_024 ** 2;

const UNITS = [
  'supervise',
  'proxy',
  'etcd',
  'join',
  'renew',
  'upkeep',
  'vip',
  'hand-over',
  'shutdown',
] as const;
const PACKAGES = ['pgcm', 'postgresql-[0-9]*', 'pgbouncer', 'etcd-server', 'keepalived'] as const;

/** The parts of a report that describe this host. Each file is named here, so that no key can slip in. */
export function hostParts(loaded: Loaded, signal: AbortSignal): readonly Part[] {
  const { config } = loaded;
  const settings = [...postgresFiles(config), config['pgbouncer-config-file']];
  return [
    { name: 'host.txt', read: () => aboutHost(signal) },
    { name: 'packages.txt', read: () => output('dpkg-query', ['--show', ...PACKAGES], signal) },
    { name: 'settings/pgcm.toml', read: () => Promise.resolve(optionsText(loaded)) },
    ...settings.map((path, at) => ({
      name: `settings/${at === 0 ? 'postgresql.conf' : basename(path)}`,
      read: async () => withoutComments((await fileText(path, signal)) ?? ''),
    })),
    ...UNITS.map((unit) => ({ name: `logs/pgcm-${unit}.log`, read: () => journal(`pgcm-${unit}`, signal) })),
    ...postgresLogs(config, signal),
    {
      name: 'logs/pgbouncer.log',
      async read() {
        const { logfile = '' } = settingsOf((await fileText(config['pgbouncer-config-file'], signal)) ?? '');
        return logfile === '' ? journal('pgbouncer', signal) : tail(logfile, signal);
      },
    },
  ];
}

/** The passwords and tokens that this host has, as far as this user may read them. */
export async function secretsOf({ config }: Loaded, signal: AbortSignal): Promise<readonly string[]> {
  const read = async (path: string): Promise<string> => (await fileText(path, signal).catch(() => '')) ?? '';
  const values = optionNames.map(async (name) => {
    const { kind, secretFor } = declaration(name);
    const value = config[name];
    if (typeof value !== 'string' || value === '') return [];
    if (secretFor !== undefined) return (await read(value)).split(/\r?\n/, 1);
    return kind.secret ? [value] : [];
  });
  const passfiles = [places.standbyPassfile, places.appPassfile].map(async (path) =>
    (await read(path)).split('\n').map((line) => line.split(':').slice(4).join(':')),
  );
  return (await Promise.all([...values, ...passfiles])).flat();
}

async function aboutHost(signal: AbortSignal): Promise<string> {
  const system = /^PRETTY_NAME="(.*)"/m.exec((await fileText('/etc/os-release', signal)) ?? '')?.[1];
  const load = loadavg().map((figure) => figure.toFixed(2));
  return `host: ${hostname()}
time: ${new Date().toISOString()}
pgcm: ${await version(signal)}, build ${await buildId()}, Node.js ${versions.node}
system: ${system ?? 'unknown'}, Linux ${release()}, ${machine()}
memory: ${roundedSize(totalmem())}
load: ${load.join(' ')}
`;
}

/** Only the options that are set. An [[output]] block has shell commands, so only its name is shown. */
function optionsText({ plain, origins }: Loaded): string {
  const lines = [...origins.keys()].map((name) => {
    const { kind } = declaration(name);
    if (name === 'output') return `# outputs: ${plain.output.map((block) => block.name).join(', ')}`;
    return kind.secret ? `# ${name} is set` : `${name} = ${kind.toToml(plain[name])}`;
  });
  return lines.map((line) => `${line}\n`).join('');
}

/** postgresql.conf comes first. */
function postgresFiles({
  'postgres-data-dir': data,
  'postgres-config-file': file,
}: Config): readonly string[] {
  if (data === '') return [];
  const main = file || join(data, 'postgresql.conf');
  const beside = ['pg_hba.conf', 'pgcm.conf'].map((name) => join(dirname(main), name));
  return [main, join(data, 'postgresql.auto.conf'), ...beside];
}

function postgresLogs(config: Config, signal: AbortSignal): readonly Part[] {
  const data = config['postgres-data-dir'];
  const read = async (path: string | undefined): Promise<string | undefined> => {
    const text = path && (await tail(path, signal));
    return text && withoutStatements(text);
  };
  const collected = async (): Promise<string | undefined> => {
    const current = data && (await fileText(join(data, 'current_logfiles'), signal));
    const file = /^stderr (.+)$/m.exec(current ?? '')?.[1];
    return file && resolve(data, file);
  };
  return [
    { name: 'logs/postgresql.log', read: () => read(config['postgres-log-file'] || DEFAULT_LOG_FILE) },
    { name: 'logs/postgresql-collector.log', read: async () => read(await collected()) },
  ];
}

async function journal(unit: string, signal: AbortSignal): Promise<string> {
  const args = ['--unit', unit, '--lines', String(LOG_LINES), '--output', 'short-iso-precise', '--no-pager'];
  const { status, stdout, stderr } = await exec('journalctl', args, {
    signal,
    timeout: LIMIT,
    maxOutput: LARGE_FILE,
  });
  // Without the right to read the journal, journalctl only prints a hint.
  const isEmpty = /^(-- No entries --)?\s*$/.test(stdout);
  if (status !== 0 || (isEmpty && /permission|not seeing/i.test(stderr)))
    throw new PgcmError('unavailable', stderr);
  return isEmpty ? '' : stdout;
}

/** The exit status does not count: dpkg-query fails if one of the packages is unknown. */
async function output(program: string, args: readonly string[], signal: AbortSignal): Promise<string> {
  return (await exec(program, args, { signal, timeout: LIMIT })).stdout;
}

async function fileText(path: string, signal: AbortSignal): Promise<string | undefined> {
  return (await ifExists(readUserBytes(path, { limit: LARGE_FILE, signal })))?.toString('utf8');
}

/** The last whole lines of a log file. */
function tail(path: string, signal: AbortSignal): Promise<string | undefined> {
  return runWithDeadline(`reading ${path}`, LIMIT, signal, async () => {
    const found = await ifExists(stat(path));
    if (found?.isFile() !== true) return undefined;
    const from = Math.max(0, found.size - LOG_BYTES);
    const file = await open(path, 'r');
    try {
      const { buffer, bytesRead } = await file.read(Buffer.alloc(LOG_BYTES), 0, LOG_BYTES, from);
      const text = buffer.toString('utf8', 0, bytesRead);
      return from === 0 ? text : text.replace(/^[^\n]*\n?/, '');
    } finally {
      await file.close();
    }
  });
}
