import { hostname, loadavg, machine, release, totalmem } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { versions } from 'node:process';
import type { Loaded } from '../../config/load.js';
import { declaration, optionNames, type Config } from '../../config/options.js';
import type { Milliseconds } from '../../domain/time.js';
import { DEFAULT_LOG_FILE } from '../../adapters/postgres/options.js';
import { places } from '../../setup/places.js';
import { exec } from '../../util/exec.js';
import { ifExists } from '../../util/files/if-exists.js';
import { roundedSize } from '../../domain/sizes.js';
import { LARGE_FILE, readUserBytes } from '../../util/files/user-file.js';
import { buildId, version } from '../../util/version.js';
import { bouncerLog, collectorLog, settingsFile, tail } from './named-files.js';
import type { Part } from './parts.js';
import { withoutComments } from './redact.js';
import { withoutStatements } from '../../adapters/postgres/output/redaction.js';
import { journal } from '../../adapters/telemetry/journalctl.js';
import { platform } from '../../util/this-platform.js';

const LIMIT: Milliseconds = 30_000;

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

/** The parts of a report that describe this host. Each file is named here, so that no key can slip in. */
export function hostParts(loaded: Loaded, signal: AbortSignal): readonly Part[] {
  const { config } = loaded;
  const [lister, ...packages] = platform.listPackages;
  const settings = [...postgresFiles(config), config['pgbouncer-config-file']];
  return [
    { name: 'host.txt', read: () => aboutHost(signal) },
    { name: 'packages.txt', read: () => output(lister, packages, signal) },
    { name: 'settings/pgcm.toml', read: () => Promise.resolve(optionsText(loaded)) },
    ...settings.map((path, at) => ({
      name: `settings/${at === 0 ? 'postgresql.conf' : basename(path)}`,
      read: async () => withoutComments((await settingsFile(path, signal))?.text ?? ''),
    })),
    ...UNITS.map((unit) => ({ name: `logs/pgcm-${unit}.log`, read: () => journal(`pgcm-${unit}`, signal) })),
    ...postgresLogs(config, signal),
    {
      name: 'logs/pgbouncer.log',
      read: () => bouncerLog(config['pgbouncer-config-file'], signal, () => journal('pgbouncer', signal)),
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
  const file = config['postgres-log-file'] || DEFAULT_LOG_FILE;
  const clean = (text: string | undefined): string | undefined => text && withoutStatements(text);
  return [
    { name: 'logs/postgresql.log', read: async () => clean(await tail(file, signal)) },
    {
      name: 'logs/postgresql-collector.log',
      read: async () => clean(data && (await collectorLog(data, signal))),
    },
  ];
}

/** The exit status does not count: dpkg-query fails if one of the packages is unknown. */
async function output(program: string, args: readonly string[], signal: AbortSignal): Promise<string> {
  return (await exec(program, args, { signal, timeout: LIMIT })).stdout;
}

async function fileText(path: string, signal: AbortSignal): Promise<string | undefined> {
  return (await ifExists(readUserBytes(path, { limit: LARGE_FILE, signal })))?.toString('utf8');
}
