/** Runs PostgreSQL's own regression suite on an installed host. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import type { Hosts } from '../../playground/hosts/hosts.js';
import { packageFile } from '../../src/util/files/package-root.js';
import type { Administrator } from './plain-server.js';

export interface SuiteResult {
  /** A checksum of the output of each test. */
  readonly outputs: ReadonlyMap<string, string>;
  /** How the outputs differ from those that PostgreSQL expects. */
  readonly unexpected: string;
}

/** Installs the suite of exactly the version that the host has. */
export async function installSuite(hosts: Hosts, server: Administrator): Promise<void> {
  const wanted = await server.check(`. /etc/os-release
    echo $VERSION_CODENAME $(dpkg-query --show postgresql-$(cat $PGDATA/PG_VERSION) | cut -f 2)`);
  const args = [packageFile('scripts/test/regression-suite.mjs'), ...wanted.split(' ')];
  const { stdout: file } = await promisify(execFile)(process.execPath, args, { timeout: 15 * 60_000 });
  await hosts.copy(file.trim(), server.host, '/srv/suite.tar');
  await hosts.check(server.host, 'chmod a+r /srv/suite.tar');
  await server.check(
    `mkdir suite; tar -xf /srv/suite.tar -C suite; cp $BIN/../lib/{autoinc,refint}.so suite`,
  );
}

export async function runSuite(server: Administrator): Promise<SuiteResult> {
  const { status, stdout } = await server.run(
    // With pg_stat_statements, EXPLAIN shows query identifiers. They depend on OIDs, which differ between servers.
    `cd suite; export PGOPTIONS='-c compute_query_id=regress'
    $BIN/../lib/pgxs/src/test/regress/pg_regress --bindir=$BIN --dlpath=$PWD --schedule=parallel_schedule`,
    900,
  );
  // With status 1, the suite has run, and some output was unexpected.
  assert.ok(status <= 1, stdout);
  const sums = (await server.check('cd suite/results; md5sum *.out')).matchAll(/^(\w+) +(.+)\.out$/gm);
  return {
    outputs: new Map([...sums].map(([, sum = '', name = '']) => [name, sum])),
    unexpected: status === 0 ? '' : await server.check('head -n 500 suite/regression.diffs'),
  };
}
