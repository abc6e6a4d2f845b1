import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { commandsOf } from '../support/manual.js';
import { NativeCluster } from './native-cluster.js';
import type { NativeMember } from './native-member.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

const troubleshooting = 'docs/troubleshooting.md';

describe('the commands of the how-to pages that need neither systemd nor PgBouncer', () => {
  let cluster: NativeCluster;
  let primary: NativeMember;
  before(async () => {
    cluster = await NativeCluster.start(2);
    primary = await cluster.primary();
  });
  after(() => cluster.remove());

  /** Runs one command of pgcm or etcdctl, and fails if it fails. The test already runs as the user of PostgreSQL. */
  async function run(command: string): Promise<string> {
    const [call = '', pattern = ''] = command.replace('runuser -u postgres -- ', '').split(' | grep ');
    const [program, ...args] = call.split(' ');
    if (program === 'etcdctl') {
      const lines = (await cluster.etcd.etcdctl(args)).split('\n');
      return lines.filter((line) => line.includes(pattern)).join('\n');
    }
    assert.equal(program, 'pgcm');
    const { status, stdout, stderr } = await primary.pgcm(...args);
    assert.equal(status, 0, `${command}: ${stdout}${stderr}`);
    return stdout;
  }

  async function runAll(commands: readonly string[]): Promise<string> {
    let said = '';
    for (const command of commands) said += await run(command);
    return said;
  }

  it('turn maintenance mode on, show it, and turn it off', async () => {
    const said = await runAll(commandsOf('docs/operations.md', 'Maintenance mode'));
    assert.deepEqual(said.match(/(?<=^maintenance is )\w+/gm), ['on', 'on', 'off']);
  });

  it('print URIs that lead to all members', async () => {
    const example = commandsOf('docs/connect.md', 'Clients without PgBouncer');
    const said = await runAll(example.filter((line) => line.startsWith('pgcm ')));
    const withoutHosts = (uri: string): string => uri.replace(/\/\/[^/]+/, '');
    assert.deepEqual(
      said.trim().split('\n').map(withoutHosts),
      example.filter((line) => line.startsWith('postgresql:')).map(withoutHosts),
    );
    for (const { address } of cluster.members) assert.ok(said.includes(`${address}:5432`));
  });

  it('compact etcd', async () => {
    const [status = ''] = commandsOf(troubleshooting, 'etcd is full');
    const [, REVISION = ''] = /"Revision" : (\d+)/.exec(await run(status)) ?? [];
    const said = await runAll(commandsOf(troubleshooting, 'etcd is full', { REVISION }));
    assert.match(said, new RegExp(`compacted revision ${REVISION}\\b[^]*Finished defragmenting`));
    await cluster.isComplete();
  });

  it('delete the entitlement record, and create it again', async () => {
    await runAll(commandsOf(troubleshooting, 'All members that may be promoted are lost'));
    const [dryRun = '', adopt = ''] = commandsOf(
      troubleshooting,
      'The record of who may be promoted is lost',
      {
        NODE: primary.name,
      },
    );
    await run(dryRun);
    assert.equal(await cluster.record(), undefined);
    await run(adopt);
    await cluster.isComplete();
    assert.equal((await cluster.record())?.primary, primary.name);
  });
});
