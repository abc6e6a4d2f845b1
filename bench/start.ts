/** `bench start`: measures how long short commands take on a Debian host that has pgcm's package. */
import { Hosts } from '../playground/hosts/hosts.js';
import { debianPackage } from '../playground/hosts/installed.js';
import { spread, type Spread } from './common/measure.js';

export interface StartOptions {
  readonly runs: number;
  readonly release: string | undefined;
  readonly print: (line: string) => void;
  readonly signal: AbortSignal;
}

export interface StartReport {
  readonly bench: 'start';
  readonly help_ms: Spread;
  readonly version_ms: Spread;
}

const host = 'app1';

export async function benchStart({ runs, release, print, signal }: StartOptions): Promise<StartReport> {
  print('building the Debian package of pgcm');
  const file = await debianPackage();
  const hosts = await Hosts.create({ name: 'bench-start', release, log: print, signal });
  const patient = { timeoutMs: 10 * 60_000, signal };
  // The host measures the time itself, because entering the host takes longer than the command.
  const measure = async (command: string): Promise<Spread> => {
    const timed = `TIMEFORMAT=%R; for run in $(seq ${runs}); do time ${command} &>/dev/null || exit; done 2>&1`;
    const lines = (await hosts.check(host, timed, patient)).trim().split('\n');
    return spread(lines.map((seconds) => Number(seconds) * 1_000));
  };
  try {
    await hosts.up(host, '10.0.0.1');
    await hosts.copy(file, host, '/root/pgcm.deb');
    print('installing the package');
    await hosts.check(host, 'apt-get install --yes --no-install-recommends ./pgcm.deb', patient);
    return {
      bench: 'start',
      help_ms: await measure('pgcm --help'),
      version_ms: await measure('pgcm version'),
    };
  } finally {
    await hosts.end();
  }
}
