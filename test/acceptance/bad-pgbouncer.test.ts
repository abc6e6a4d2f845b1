import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { Hosts } from '../../playground/hosts/hosts.js';
import { debianPackage, pgbouncerPackage, readmeHosts, tokensIn } from '../../playground/hosts/installed.js';
import { versionTable } from '../../src/domain/checks/versions.js';
import { newerPackage } from './newer-package.js';

const patient = { timeoutMs: 300_000 };

/** Debian has no PgBouncer 1.25.1. So a program of another version gets that number, which has the same length. */
const RELABEL = String.raw`LC_ALL=C sed -i -E 's/PgBouncer 1\.[0-9]{2}\.[0-9]/PgBouncer 1.25.1/g' usr/sbin/pgbouncer`;

describe('hosts whose distribution has a bad PgBouncer, as Ubuntu 26.04 has', () => {
  let hosts: Hosts;
  before(async () => {
    const newest = await pgbouncerPackage('newest');
    const files = {
      pgcm: await debianPackage(),
      pgbouncer: newest,
      bad: await newerPackage(newest, RELABEL, '1.25.1-1'),
    };
    hosts = await Hosts.create({ name: 't-bad-pgbouncer', release: 'trixie' });
    await hosts.up('pg01', readmeHosts.pg01);
    for (const [name, file] of Object.entries(files)) await hosts.copy(file, 'pg01', `/root/${name}.deb`);
  });
  after(() => hosts.end());

  it("the README's command takes the newest PgBouncer, which sorts after each refused version", async () => {
    const plan = await hosts.check(
      'pg01',
      'apt install --simulate ./pgcm.deb --with-source ./pgbouncer.deb --with-source ./bad.deb',
    );
    const [, version] = /^Inst pgbouncer \((\S+~newest\S+)/m.exec(plan) ?? assert.fail(plan);
    for (const { fixed } of versionTable.pgbouncer.bad.filter(({ severity }) => severity !== 'note'))
      await hosts.check('pg01', `dpkg --compare-versions ${version} ge ${fixed}`);
  });

  it('a new cluster is refused with a command that helps, and an existing one admits a host with a warning', async () => {
    await hosts.check('pg01', 'apt-get install --yes ./pgcm.deb --with-source ./bad.deb', patient);
    await hosts.up('pg02', readmeHosts.pg02, 'pg01');
    const { status, stderr } = await hosts.run('pg01', 'pgcm init');
    assert.notEqual(status, 0);
    const [, command] = /PgBouncer 1\.25\.1 .* run: (apt .*?)\. /s.exec(stderr) ?? assert.fail(stderr);
    const { database } = tokensIn(await hosts.check('pg01', `${command} --yes && pgcm init`, patient));
    assert.match(
      await hosts.check('pg02', `pgcm join pg01 --token ${database}`, patient),
      /^Warning: PgBouncer 1\.25\.1 .*belongs to the cluster now/s,
    );
  });
});
