/** The options of `npm run bench`, and which of them go together. help.ts describes them. */
import { readArguments, UsageError } from './program.js';

/** An option has no default here if its default depends on the benchmark. */
const options = {
  runs: { type: 'string' },
  clients: { type: 'string' },
  sessions: { type: 'string' },
  pooled: { type: 'boolean', default: false },
  fault: { type: 'string' },
  'leads-etcd': { type: 'boolean', default: false },
  only: { type: 'string' },
  size: { type: 'string' },
  breakdown: { type: 'boolean', default: false },
  pgbench: { type: 'boolean', default: false },
  'pgbench-scale': { type: 'string', default: '30' },
  'pgbench-rate': { type: 'string', default: '200' },
  gigabytes: { type: 'string' },
  relations: { type: 'string' },
  dirty: { type: 'string' },
  before: { type: 'string' },
  after: { type: 'string' },
  busy: { type: 'boolean', default: false },
  recycled: { type: 'string' },
  cold: { type: 'boolean', default: false },
  warm: { type: 'boolean', default: false },
  report: { type: 'boolean', default: false },
  'report-seconds': { type: 'string', default: '10' },
  delay: { type: 'string' },
  flush: { type: 'string' },
  disks: { type: 'string' },
  tables: { type: 'string' },
  rate: { type: 'string' },
  'other-losses': { type: 'string' },
  losses: { type: 'string' },
  'crowd-runs': { type: 'string' },
  'patroni-runs': { type: 'string' },
  'silence-timeout': { type: 'string' },
  'equal-priority': { type: 'boolean', default: false },
  against: { type: 'string' },
  backups: { type: 'boolean', default: false },
  block: { type: 'string' },
  proxies: { type: 'string' },
  puts: { type: 'string', default: '50' },
  kill: { type: 'string', default: 'follower' },
  settle: { type: 'string', default: '60' },
  seconds: { type: 'string' },
  cluster: { type: 'string' },
  agent: { type: 'string', default: 'pgcm' },
  name: { type: 'string' },
  release: { type: 'string' },
  keep: { type: 'boolean', default: false },
  help: { type: 'boolean', short: 'h', default: false },
} as const;

type Arguments = ReturnType<typeof readArguments<{ options: typeof options }>>;
export type Values = Arguments['values'];
type Option = keyof typeof options;

/** The benchmarks that understand an option. Ignoring one of these options would give a misleading result. */
const onlyFor: readonly (readonly [Option, readonly string[]])[] = [
  ['busy', ['switchover']],
  ['sessions', ['switchover', 'pooler']],
  ['pooled', ['switchover', 'loss']],
  ['recycled', ['switchover']],
  ['cold', ['switchover']],
  ['warm', ['switchover']],
  ['report', ['switchover']],
  ['delay', ['switchover']],
  ['before', ['switchover']],
  ['after', ['switchover']],
  ['gigabytes', ['size']],
  ['relations', ['size']],
  ['dirty', ['size']],
  ['flush', ['switchover', 'loss', 'idle', 'peers', 'overview']],
  ['disks', ['switchover', 'loss', 'idle', 'peers', 'restart', 'overview']],
  ['tables', ['switchover', 'loss', 'peers', 'restart', 'overview', 'weather']],
  ['rate', ['switchover', 'loss', 'peers', 'restart', 'overview', 'weather']],
  ['other-losses', ['overview']],
  ['losses', ['overview']],
  ['crowd-runs', ['overview']],
  ['patroni-runs', ['weather']],
  ['silence-timeout', ['loss', 'weather']],
  ['equal-priority', ['switchover']],
  ['block', ['switchover', 'loss', 'idle']],
  ['against', ['switchover', 'loss', 'idle', 'overview', 'commands', 'pooler', 'size']],
  ['size', ['commands']],
  ['backups', ['switchover', 'loss', 'idle']],
];

/** At most one option of each list may be given. */
const exclusive: readonly (readonly Option[])[] = [
  ['pgbench', 'proxies', 'busy', 'report', 'recycled', 'cold', 'warm'],
  ['pgbench', 'proxies', 'busy', 'delay', 'cold', 'warm'],
  ['delay', 'backups'],
  ['pooled', 'delay'],
  ['pooled', 'pgbench', 'proxies', 'recycled', 'cold', 'warm'],
  ['sessions', 'cold'],
  ['equal-priority', 'delay'],
  ['equal-priority', 'pgbench', 'proxies', 'busy', 'recycled', 'cold', 'warm'],
  ['flush', 'disks', 'delay', 'proxies', 'cold', 'warm'],
  ['cold', 'warm', 'name'],
  ['cold', 'tables'],
  ['cold', 'rate'],
  ['recycled', 'cold', 'warm', 'against', 'backups'],
  ['pgbench', 'proxies', 'against', 'backups'],
  ['against', 'backups', 'name'],
  ['against', 'backups', 'keep'],
];

/** @throws UsageError if the command line is wrong */
export function readOptions(args: readonly string[]): Arguments {
  const { values, positionals } = readArguments({ args: [...args], options });
  const [bench] = positionals;
  if (values.help || bench === undefined) return { values, positionals };
  const isGiven = (option: Option): boolean =>
    values[option] !== undefined &&
    values[option] !== false &&
    !(option === 'proxies' && values[option] === '0');
  for (const [option, benches] of onlyFor) {
    if (isGiven(option) && !benches.includes(bench))
      throw new UsageError(`--${option} is not an option of '${bench}' (see --help)`);
  }
  for (const list of exclusive) {
    const [one, other] = list.filter(isGiven);
    if (one !== undefined && other !== undefined)
      throw new UsageError(`--${one} and --${other} cannot be combined (see --help)`);
  }
  if (isGiven('block') && !isGiven('against') && !values.backups)
    throw new UsageError('--block needs --against or --backups (see --help)');
  const needsNative = (
    [
      'busy',
      'backups',
      'recycled',
      'cold',
      'warm',
      'flush',
      'disks',
      'equal-priority',
      'pooled',
      'silence-timeout',
    ] as const
  ).find(isGiven);
  if (needsNative !== undefined && (values.cluster ?? 'native') !== 'native')
    throw new UsageError(`--${needsNative} needs a native cluster (see --help)`);
  return { values, positionals };
}
