/**
 * `npm run bench -- BENCHMARK`. The last line on standard output is the
 * report, a JSON object.
 */
import { readOptions } from './cli/arguments.js';
import { help } from './cli/help.js';
import { benchCommands, sizeNames } from './commands/commands.js';
import { managerNames } from './commands/managers.js';
import { lastRelease } from '../playground/last-release.js';
import { benchImport, importCases } from './import/import.js';
import { benchOnPlayground } from './cli/on-playground.js';
import { benchOutage } from './outage.js';
import { etcdRoles } from './load/records.js';
import { contenders } from './peers/contenders.js';
import { benchPeers } from './peers/peers.js';
import { benchPooler, poolerParts } from './pooler/pooler.js';
import { benchRestart } from './peers/restart.js';
import { benchRoutes } from './routes/routes.js';
import { oneOf, runProgram, someOf, UsageError, wholeNumber } from './cli/program.js';
import { benchStart } from './start.js';
import { benchUpgrade, upgradeCases, type UpgradeCase } from './upgrade.js';
import { stopwatch } from './cluster/with-playground.js';
import { describeSpeed, silenceIn, speedOf, workloadOf } from './cli/conditions.js';
import { benchOverview } from './overview/overview.js';
import type { ContenderOptions } from './peers/peer-run.js';
import { benchTakeover } from './backup/takeover.js';
import { benchWeather } from './weather/weather.js';
import { weatherContenderNames, weatherFaultNames } from './weather/weather-plan.js';

const benchNames = [
  'overview',
  'weather',
  'switchover',
  'loss',
  'idle',
  'peers',
  'routes',
  'outage',
  'start',
  'commands',
  'pooler',
  'restart',
  'backup',
  'archive',
  'takeover',
  'upgrade',
  'import',
  'size',
] as const;

const status = await runProgram('bench', async (signal) => {
  const { values, positionals } = readOptions(process.argv.slice(2));
  const [word, ...rest] = positionals;
  if (values.help || word === 'help') {
    process.stdout.write(help);
    return 0;
  }
  const bench = benchNames.find((name) => name === word);
  if (bench === undefined) {
    throw new UsageError(
      `${word === undefined ? 'the name of the benchmark is missing' : `there is no benchmark '${word}'`} (see --help)`,
    );
  }
  if (rest.length > 0) throw new UsageError(`unexpected argument '${rest.join(' ')}' (see --help)`);
  const print = stopwatch((line) => console.error(line));
  const runs = wholeNumber(
    'runs',
    values.runs ?? (bench === 'weather' || bench === 'pooler' ? '3' : bench === 'commands' ? '2' : '5'),
    1,
  );
  if (bench === 'outage') {
    return benchOutage({ runs, seconds: wholeNumber('seconds', values.seconds ?? '10', 1) }, print, signal);
  }
  if (bench === 'start') {
    console.log(JSON.stringify(await benchStart({ runs, release: values.release, print, signal })));
    return 0;
  }
  if (bench === 'commands') {
    const report = await benchCommands({
      managers: someOf('only', values.only, managerNames),
      sizes: values.size === undefined ? sizeNames : [oneOf('size', values.size, sizeNames)],
      against: values.against ?? lastRelease.slice(0, 8),
      seconds: wholeNumber('seconds', values.seconds ?? '30', 1),
      ...{ runs, release: values.release, print, signal },
    });
    console.log(JSON.stringify(report));
    return report.failures.length === 0 ? 0 : 1;
  }
  if (bench === 'pooler') {
    const seconds = wholeNumber('seconds', values.seconds ?? '3', 1);
    const clients = wholeNumber('clients', values.clients ?? '8', 1);
    const sessions = wholeNumber('sessions', values.sessions ?? '1000', 1);
    const parts = someOf('only', values.only, poolerParts);
    const { release, against } = values;
    console.log(
      JSON.stringify(
        await benchPooler({ parts, runs, seconds, clients, sessions, release, against, print, signal }),
      ),
    );
    return 0;
  }
  if (bench === 'takeover') {
    console.log(JSON.stringify(await benchTakeover({ runs, print, signal })));
    return 0;
  }
  if (bench === 'import') {
    const cases = someOf('only', values.only, importCases);
    console.log(JSON.stringify(await benchImport({ runs, cases, release: values.release, print, signal })));
    return 0;
  }
  if (bench === 'upgrade') {
    const all = Object.keys(upgradeCases) as UpgradeCase[];
    const only = someOf('only', values.only, all);
    // The number of tables only grows, so the order is fixed.
    const cases = all.filter((name) => only.includes(name));
    console.log(JSON.stringify(await benchUpgrade({ runs, cases, playground: values.name, print, signal })));
    return 0;
  }
  if (bench === 'routes') {
    const idleSeconds = wholeNumber('seconds', values.seconds ?? '20', 1);
    const proxies = wholeNumber('proxies', values.proxies ?? '1000', 0);
    const puts = wholeNumber('puts', values.puts, 3);
    const kill = oneOf('kill', values.kill, etcdRoles);
    return benchRoutes({ proxies: Math.max(1, proxies), puts, kill, idleSeconds, print, signal });
  }
  const speed = speedOf(bench, values);
  const printReport = (report: object): void =>
    console.log(JSON.stringify({ ...report, ...describeSpeed(speed) }));
  const conditions: ContenderOptions = {
    clients: wholeNumber('clients', values.clients ?? '9', 1),
    workload: workloadOf(values),
    speed,
    name: values.name ?? 'bench',
    release: values.release,
    print,
    signal,
  };
  if (bench === 'overview') {
    const losses = wholeNumber('losses', values.losses ?? String(runs), 0);
    const otherLosses = wholeNumber('other-losses', values['other-losses'] ?? '3', 0);
    const crowdRuns = wholeNumber('crowd-runs', values['crowd-runs'] ?? String(runs), 0);
    const report = await benchOverview({
      ...conditions,
      runs,
      crowdRuns,
      losses,
      otherLosses,
      against: values.against,
    });
    printReport(report);
    return report.failures.length === 0 ? 0 : 1;
  }
  if (bench === 'weather') {
    const report = await benchWeather({
      ...conditions,
      contenders: someOf('only', values.only, weatherContenderNames),
      faults: someOf('fault', values.fault, weatherFaultNames),
      runs,
      patroniRuns: wholeNumber('patroni-runs', values['patroni-runs'] ?? '1', 0),
      silence: silenceIn(values),
    });
    printReport(report);
    return report.failures.length === 0 ? 0 : 1;
  }
  if (bench === 'peers' || bench === 'restart') {
    const names = contenders.map((contender) => contender.name);
    const only = values.only?.split(',').map((name) => oneOf('only', name, names)) ?? [];
    if (values.fault !== undefined) oneOf('fault', values.fault, ['power']);
    const event = values.fault === undefined ? 'switchover' : 'loss';
    const options = { ...conditions, runs, event, only } as const;
    printReport(await (bench === 'peers' ? benchPeers : benchRestart)(options));
    return 0;
  }
  printReport(await benchOnPlayground(bench, values, { print, signal }));
  return 0;
});
// Do not call process.exit() here. It could end the program before the whole report is written to a pipe.
process.exitCode = status;
