import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { Hosts } from '../../playground/hosts/hosts.js';
import { pgbouncerPackage, readmeHosts, type ReadmeHost } from '../../playground/hosts/installed.js';
import { repository } from '../../playground/paths.js';
import { chooseRelease } from '../../playground/release.js';
import { blocksIn, commandsOf, sectionOf } from '../support/manual.js';
import { primaryOf, switchOver, untilWell, Writers } from './installed-cluster.js';
import { newerPackage } from './newer-package.js';
import { Publisher } from './publisher.js';

const names = Object.keys(readmeHosts) as ReadmeHost[];
const patient = { timeoutMs: 600_000 };
const [playbook = ''] = commandsOf('docs/ansible.md', 'Run the playbook');
const [manifest = ''] = blocksIn(sectionOf('docs/ansible.md', 'Settings and rules'));
const [inventory = ''] = blocksIn(sectionOf('docs/ansible.md', 'The inventory'));

/** The hosts cannot reach Debian's mirror, so `apt update` gets a list of the packages that they have downloaded. */
const OFFLINE = `mkdir /srv/debian
  apt-cache show $(ls /var/cache/apt/archives | sed -n 's/_.*//p') >/srv/debian/Packages
  echo 'deb [trusted=yes] copy:/srv/debian ./' >/etc/apt/sources.list`;

const SSH = `ssh-keygen -q -t ed25519 -N '' -f .ssh/id_ed25519
  cp .ssh/id_ed25519.pub .ssh/authorized_keys
  echo "* $(cat /etc/ssh/ssh_host_ed25519_key.pub)" >.ssh/known_hosts`;

describe('a cluster from the playbook and the apt repository', () => {
  const publisher = new Publisher('test');
  let hosts: Hosts;
  /** Ansible's most verbose output, and the command lines on all hosts. */
  const exposed = new Set<string>();
  const inWorld = (...path: readonly string[]): string => join(`/proc/${hosts.world}/root`, ...path);
  const publish = (...debs: readonly string[]): void =>
    publisher.publish(inWorld(hosts.paths.world, 'shared/apt'), 'test', ...debs);
  const onAll = (command: string): Promise<string[]> =>
    Promise.all(names.map((name) => hosts.check(name, command, patient)));
  const servers = (): Promise<string[]> =>
    onAll('pidof pgbouncer etcd; head -qn 1 /var/lib/postgresql/*/pgcm/postmaster.pid; true');

  function noteCommandLines(): void {
    for (const pid of readdirSync(inWorld('proc'))) {
      try {
        exposed.add(readFileSync(inWorld('proc', pid, 'cmdline'), 'utf8').replaceAll('\0', ' '));
      } catch {
        // It has ended, or is no process.
      }
    }
  }

  async function play(flags = '', exit = 0): Promise<string> {
    const timer = setInterval(noteCommandLines, 500);
    const { status, stdout, stderr } = await hosts
      .run('admin', `ANSIBLE_PIPELINING=1 ${playbook} -vvvv --diff ${flags} </dev/null`, patient)
      .finally(() => clearInterval(timer));
    exposed.add(stdout + stderr);
    assert.equal(status, exit, stdout.replace(/^<.*\n/gm, '').slice(-12_000) + stderr);
    return stdout;
  }

  const unchangedIn = (output: string): readonly string[] =>
    output.match(/^\w+(?= +: ok=\d+ +changed=0 )/gm) ?? [];

  before(async () => {
    const packages = ['ansible-core', 'openssh-server', 'python3-apt', 'curl'];
    hosts = await Hosts.create({ name: 't-ansible', preinstalled: { name: 'ansible', packages } });
    await hosts.up('admin', '10.0.0.9');
    await hosts.check('admin', `set -e; mkdir -p .ssh ansible\n${OFFLINE}\n${SSH}`);
    for (const name of ['pg01', 'app1'] as const) await hosts.up(name, readmeHosts[name], 'admin');
    await hosts.check('admin', 'ln -s /mnt/shared/apt /srv && systemd-run python3 -m http.server -d /srv 80');
    publish();
    await hosts.copy(join(repository, 'ansible/cluster.yml'), 'admin', '/root/ansible/cluster.yml');
    await hosts.check('admin', 'cat >inventory.yml', { input: inventory.replace('URL', 'http://admin/apt') });
  });
  after(async () => {
    publisher.end();
    await hosts.end();
  });

  it('is not created while a database host has not answered', async () => {
    assert.match(await play('--limit pg01', 2), /No cluster was created/);
    await hosts.check('pg01', 'pgcm version && ! test -e /etc/pgcm/config.toml');
  });

  it('is well, and has the newer PgBouncer', async () => {
    // Cloning pg01 is faster than installing PostgreSQL again.
    for (const last of [2, 3, 5]) await hosts.up(`pg0${last}`, `10.0.0.${last}`, 'pg01');
    await hosts.kill('pg05');
    const { postgres } = chooseRelease(undefined, process.env);
    const data = '/var/lib/postgresql/chosen/pgcm';
    const choices = `-e pgcm_postgres_version=${postgres} -e pgcm_postgres_data_dir=${data} -e pgcm_postgres_port=5433`;
    assert.match(await play(choices), /"--postgres-version",\s+"\d+"/);
    assert.equal(await hosts.check('pg03', `sed -n 4p ${data}/postmaster.pid`), '5433\n');
    await onAll('cmp /usr/share/keyrings/pgcm-archive-keyring.asc /etc/apt/keyrings/pgcm.asc');
    assert.equal((await untilWell(hosts, 'app1')).match(/^pg0\d +\S+ +(primary|standby) /gm)?.length, 3);
    await onAll("dpkg --compare-versions $(dpkg-query -Wf '${Version}' pgbouncer) ge 1.24");
    await hosts.check('app1', '! command -v etcd');
  });

  it('stays as it is in a second run, even if the repository has newer packages', async () => {
    // dpkg asks about a configuration file only if the package has changed it too.
    const bouncer = await newerPackage(await pgbouncerPackage(), 'echo ";" >>etc/pgbouncer/pgbouncer.ini');
    publish(await newerPackage(), bouncer);
    const earlier = await servers();
    assert.deepEqual(unchangedIn(await play()), names.toSorted());
    assert.deepEqual(await servers(), earlier);
  });

  it('gets the settings and rules of its variables, and keeps all others', async () => {
    const list = (): Promise<string> => hosts.check('pg02', 'pgcm config list');
    const save = (text: string): Promise<string> =>
      hosts.check('admin', 'mkdir -p group_vars && cat >group_vars/all.yml', { input: text });
    await hosts.check('pg01', 'pgcm member set pg03 priority=20 zone=east', patient);
    await hosts.check('pg01', `pgcm config set --member pg03 'cluster_name=a "{{ b }}" \\ é'`, patient);
    const earlier = await list();
    await save(manifest);
    assert.match(await play('--check'), /work_mem: \S+ -> 16MB[^]*rule added: hostssl shop/);
    assert.equal(await list(), earlier);

    await play();
    const applied = await list();
    const lost = earlier.split('\n').filter((line) => !applied.split('\n').includes(line));
    assert.deepEqual(
      lost.map((line) => /^(?:# )?([\w-]+)/.exec(line)?.[1]),
      ['Revision', 'silence-timeout', 'hba', 'work_mem', 'revision', 'checksum'],
    );
    assert.match(applied, /^silence-timeout = "10s"$[^]*"hostssl shop .*\n.*reject"[^]*app=%a "$/m);
    assert.deepEqual(unchangedIn(await play()), names.toSorted());
    assert.equal(await list(), applied);

    await save('pgcm_settings: { work_mem: 5 horses }');
    assert.match(await play('', 2), /work_mem/);
    await save('pgcm_settings: { Log_Lock_Waits: null, silence-timeout: null }');
    await play();
    assert.match(await list(), /^# silence-timeout[^]*hostssl shop/m);
    assert.doesNotMatch(await list(), /log_lock_waits/);
    await hosts.check('admin', 'rm -r group_vars');
  });

  it('gets the databases of its variables, whose rules outlast pgcm_hba', async () => {
    const [databases = ''] = blocksIn(sectionOf('docs/ansible.md', 'Databases'));
    const input = `${databases}\npgcm_hba: []\n`;
    await hosts.check('admin', 'mkdir -p group_vars && cat >group_vars/all.yml', { input });
    const output = await play();
    const passwords = (await hosts.check('pg01', 'cut -d: -f2 /root/pgcm-passwords')).trim().split('\n');
    assert.equal(passwords.length, 6);
    assert.ok(passwords.every((password) => !output.includes(password)));
    assert.match(await hosts.check('pg02', 'pgcm database list'), /^billing .* 40 +10\.0\.0\.0\/24 /m);
    assert.deepEqual(unchangedIn(await play()), names.toSorted());
    await hosts.check('admin', 'rm -r group_vars');
  });

  it('gets a newer pgcm and PgBouncer from apt upgrade on all hosts at once, and no client sees an error', async () => {
    const writers = await Writers.start(hosts, names);
    const earlier = [await servers(), await primaryOf(hosts)];
    const upgrade = `${commandsOf('docs/apt.md', 'Upgrade').join(' && ')} --yes 2>&1`;
    // On app1, the administrator gives dpkg the wrong answer.
    const outputs = await Promise.all(
      names.map((name) =>
        hosts.check(name, name === 'app1' ? upgrade.replace('confold', 'confnew') : upgrade, patient),
      ),
    );
    const status = await untilWell(hosts, 'app1');
    assert.deepEqual([await servers(), await primaryOf(hosts)], earlier);
    await onAll('pgcm update-setup');
    await switchOver(hosts, 'pg01');
    await writers.stopAndCheck();

    for (const versions of await onAll('dpkg-query -W pgbouncer pgcm'))
      assert.equal(versions, 'pgbouncer\t99.0\npgcm\t99.0\n');
    for (const output of outputs) assert.match(output, /PgBouncer was not restarted.*pgcm restart --pending/);
    assert.match(
      status.replace(/\s+/g, ' '),
      /app1, pg01, pg02, pg03: these services still run the code from before an update: pgbouncer/,
    );
    assert.doesNotMatch(status, /pgcm-(supervise|proxy)/);
  });

  it('admits a new host that is the first in the inventory, and shows why an attempt has failed', async () => {
    await hosts.start('pg05');
    await hosts.allowNonlocalBind('pg05');
    await hosts.check(
      'admin',
      "sed -i '/pg01:/i\\        pg05: { pgcm_flags: --listen 10.0.0.5 }' inventory.yml",
    );
    assert.match(await play('--limit pg05,pg02 -e pgcm_flags=--no-such', 2), /"stderr": "pgcm.*no-such/);
    await hosts.check('pg05', '! test -e /run/pgcm-token');
    // The cluster's version counts, and not the variable. apt has no such package.
    assert.deepEqual(unchangedIn(await play('-e pgcm_postgres_version=99')), names.toSorted());
    assert.match(await untilWell(hosts, 'app1'), /^pg05 +\S+ +standby /m);
    assert.match(await hosts.check('pg05', 'ss -Hltn'), /10\.0\.0\.5:6432/);
  });

  it('gets a witness when only two database hosts are left', async () => {
    if ((await primaryOf(hosts)) === 'pg03') await switchOver(hosts, 'pg01', 'pg01');
    for (const name of ['pg05', 'pg03']) await hosts.check(name, 'pgcm leave', patient);
    await hosts.up('small1', '10.0.0.6', 'admin');
    await hosts.check(
      'admin',
      "sed -i '/pg0[35]:/d; s/pgcm_witness:/& { hosts: { small1: {} } }/' inventory.yml",
    );
    await play('--limit pg01,small1');
    await hosts.check('small1', 'systemctl is-active pgcm-etcd && ! ls /usr/lib/postgresql/*/bin/postgres');
    await untilWell(hosts, 'pg01');
  });

  it('has shown no token in a log or a list of processes', async () => {
    const { token } = JSON.parse(await hosts.check('pg01', 'pgcm token --json')) as { token: string };
    const all = [...exposed, ...(await onAll('journalctl -o cat'))].join('\n');
    assert.match(all, /main\.js join 10\.0\.0\.1 /);
    assert.match(all, /Invoked with .*pgcm join/);
    // All tokens of a cluster end with the fingerprint of its CA.
    const end = token.slice(-22);
    assert.deepEqual(
      all.split('\n').filter((line) => line.includes(end)),
      [],
    );
  });
});
