import assert from 'node:assert/strict';
import { it } from 'node:test';
import { requireVersions } from '../../src/setup/versions.js';

function host(etcd: string, bouncer: string, backrest: string | undefined) {
  const said: Record<string, string | undefined> = {
    etcd: `etcd Version: ${etcd}\nGo Version: go1.19.8`,
    '/usr/sbin/pgbouncer': `PgBouncer ${bouncer}\nlibevent 2.1.12-stable`,
    pgbackrest: backrest && `pgBackRest ${backrest}`,
  };
  return {
    run: (program: string) =>
      said[program] === undefined ? Promise.reject(new Error('not found')) : Promise.resolve(said[program]),
  };
}

const all = (postgres: string) => ({ etcd: true, bouncer: true, postgres });

it('the versions of Debian 12 and 13, and of Ubuntu 24.04, are accepted', async () => {
  await requireVersions(host('3.4.23', '1.18.0', '2.45'), all('15'));
  await requireVersions(host('3.5.16', '1.24.1', '2.55.1'), all('17'));
  await requireVersions(host('3.4.30', '1.22.0', '2.50'), all('16'));
});

it('all programs that are too old are named at once', async () => {
  await assert.rejects(
    requireVersions(host('3.3.25', '1.16.1', '2.37'), all('14')),
    /has etcd 3\.3\.25.*Install etcd 3\.4 or later.*has PgBouncer 1\.16\.1.*has pgBackRest 2\.37/,
  );
});

it('pgBackRest must know the version of PostgreSQL, unless it is not installed', async () => {
  await assert.rejects(
    requireVersions(host('3.4.23', '1.18.0', '2.45'), all('17')),
    /cannot back up PostgreSQL 17/,
  );
  await requireVersions(host('3.4.23', '1.18.0', undefined), all('17'));
});

it('a program that the host will not use may have any version', async () => {
  await requireVersions(host('3.3.25', '1.18.0', '2.37'), { bouncer: true });
});
