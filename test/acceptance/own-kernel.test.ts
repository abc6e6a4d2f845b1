import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { amd64Guest } from '../../playground/hosts/guests.js';
import { debianPackage, pgbouncerPackage } from '../../playground/hosts/installed.js';
import { Machine } from '../../playground/hosts/machine.js';
import { eventually } from '../support/eventually.js';
import { INSTALL, patient, PSQL, untilWritable } from './single-host.js';

export const needsMachineAlone = 'the emulation needs all the processor time that it can get';

const daemons = ['pgcm-supervise', 'pgcm-proxy', 'pgcm-etcd'];
const bouncers = ['pgbouncer', 'pgcm-pgbouncer@session', 'pgcm-pgbouncer@read-only'];

describe('one host with its own kernel', () => {
  let machine: Machine;

  before(async () => {
    machine = await Machine.create(amd64Guest, {
      'srv/pgcm.deb': await debianPackage(),
      'srv/pgbouncer.deb': await pgbouncerPackage(),
    });
    await machine.start();
    await machine.check(INSTALL);
  });
  after(() => machine.end('own-kernel'));

  const sql = (statement: string): Promise<string> => machine.check(`${PSQL} -c "${statement}"`);

  const serverPids = (): Promise<string> =>
    machine.check(`systemctl show --property=MainPID --value ${['pgcm-etcd', ...bouncers].join(' ')}`);

  /** For each process: its nice value, that of its session, and its OOM score. Also the protection of its memory. */
  async function checkPriorities(): Promise<void> {
    const found = await machine.check(`
      show() { echo $1 $(ps -o nice= $2) $(cut -d ' ' -f 3 /proc/$2/autogroup) $(cat /proc/$2/oom_score_adj); }
      for unit in ${[...daemons, ...bouncers].join(' ')}; do show $unit $(systemctl show --property=MainPID --value $unit); done
      show postmaster $(head -n 1 /var/lib/postgresql/*/pgcm/postmaster.pid)
      show backend $(${PSQL} -c 'select pg_backend_pid()')`);
    assert.deepEqual(found.split('\n'), [
      ...daemons.map((unit) => `${unit} -10 -10 -900`),
      ...bouncers.map((unit) => `${unit} 0 0 -900`),
      'postmaster 0 0 -900',
      'backend 0 0 0',
    ]);
    // The kernel protects a service only as far as each slice above it.
    const unprotected = await machine.check(`
      for unit in ${[...daemons, ...bouncers].join(' ')}; do
        group=$(systemctl show --property=ControlGroup --value $unit)
        while [ -n "$group" ]; do [ "$(cat "/sys/fs/cgroup$group/memory.min")" -gt 0 ] || echo "$group"; group=\${group%/*}; done
      done`);
    assert.equal(unprotected, '');
  }

  it('pgcm init makes a cluster, and PgBouncer refuses no login of the proxy', async () => {
    assert.match(await machine.check('pgcm init'), /silence-timeout=5s /);
    await sql('create table t (n int primary key)');
    const log = await machine.check('journalctl --output cat --unit pgcm-proxy');
    assert.match(log, /"event":"route\.applied"/);
    assert.doesNotMatch(log, /password authentication failed/);
  });

  it('the daemons have their priorities, and only a backend is unprotected', checkPriorities);

  it('if a query exhausts the memory, the kernel kills only that query', async (t) => {
    const pids = await serverPids();
    const hog = "select cardinality(array_agg(repeat('x', 1000000) || n)) from generate_series(1, 10000) n";
    await assert.rejects(sql(hog), /server conn crashed|server closed the connection/);
    await untilWritable(machine);
    const victims = await machine.check(`dmesg | grep -o 'Killed process .*' | cut -d ' ' -f 4`);
    assert.equal(victims, '(postgres)');
    assert.equal(await serverPids(), pids);
    // The kernel first evicts the programs from its cache. That can stall an emulated daemon for longer than WatchdogSec.
    const ends = await machine.check(
      'journalctl --output cat _PID=1 UNIT=pgcm-supervise.service UNIT=pgcm-proxy.service',
    );
    assert.doesNotMatch(ends, /Failed with result '(?!watchdog')/);
    t.diagnostic(ends);
  });

  it('a reboot shuts PostgreSQL down cleanly. Afterwards, clients write, and the priorities are the same', async () => {
    await sql('insert into t values (0)');
    await machine.reboot();
    await untilWritable(machine);
    assert.equal(await sql('table t'), '0');
    await checkPriorities();
    const log = await machine.check('grep -o "database system was .*" /var/log/postgresql/postgresql.log');
    assert.match(log.split('\n').at(-1) ?? '', /was shut down/);
  });

  it('a power cut under writes loses no acknowledged commit', async () => {
    const inserts = "seq --format 'insert into t values (%.0f) returning n;' 1 1000000";
    await machine.check(
      `cat >/srv/write <<'END'\n${inserts} | ${PSQL} >/dev/ttyS1\nEND\nsystemd-run sh /srv/write`,
    );
    const acknowledged = async (): Promise<number> =>
      Number([...(await machine.portOutput()).matchAll(/^(\d+)\r\n/gm)].at(-1)?.[1] ?? 0);
    await eventually(async () => (await acknowledged()) >= 500, { ...patient, what: '500 commits' });
    await machine.kill();
    const last = await acknowledged();
    await machine.start();
    await untilWritable(machine);
    assert.equal(await sql(`select count(*) from t where n between 1 and ${last}`), String(last));
    assert.match((await machine.run('pgcm status')).stdout, /pg01 +\S+ +primary/);
  });
});
