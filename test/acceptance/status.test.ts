import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import type { RunResult } from '../../playground/exec.js';
import { clusterStatus, history } from '../../src/cli/text/json.js';
import { eventually } from '../support/eventually.js';
import { Cluster } from './cluster.js';
import { FailoverRun } from './failover-run.js';

describe('pgcm status and pgcm history on a real cluster', () => {
  let cluster: Cluster;
  before(async () => {
    cluster = await Cluster.up('t-status');
  });
  after(() => cluster.down());

  const pgcm = (command: string, ...args: string[]): Promise<RunResult> =>
    cluster.run('client01', 'pgcm', command, '--config-file', '/etc/pgcm/config.toml', ...args);

  /** Runs `pgcm status`, with a long deadline for busy machines. */
  async function status(): Promise<{
    readonly exit: number;
    readonly json: ReturnType<typeof clusterStatus.parse>;
  }> {
    const ran = await pgcm('status', '--json');
    return { exit: ran.status, json: clusterStatus.parse(Buffer.from(ran.stdout), 'stdout') };
  }

  it('status lists every member and every proxy, and reports that all is well', async () => {
    let last = await status();
    // Some members need a few seconds until they report that they are healthy.
    await eventually(async () => ((last = await status()).json.well ? true : false), {
      limit: 60_000,
      every: 1_000,
      what: 'pgcm status reports that all is well',
    }).catch(() => assert.fail(`pgcm status still reports problems: ${JSON.stringify(last)}`));
    const { exit, json } = last;
    assert.equal(exit, 0);
    const primary = await cluster.primary();
    assert.equal(json.route?.address, cluster.addressOf(primary));
    assert.deepEqual(
      json.members.map(({ name }) => name),
      cluster.nodes,
    );
    for (const member of json.members) {
      assert.equal(member.role, member.name === primary ? 'primary' : 'standby');
      assert.equal(member.timeline, json.members[0]?.timeline);
      if (member.name !== primary) assert.equal(member.streaming, true);
    }
    assert.deepEqual(json.proxies?.map(({ id }) => id).sort(), [...cluster.bouncers].sort());
    const { stdout } = await pgcm('status');
    // Debian 12's own PgBouncer gets a note, and so does a new cluster without backups.
    // So does the first server of the playground, because pg_ctl has started it.
    // A note stays on one line, so that it can be searched for.
    for (const note of json.notes)
      assert.match(
        note,
        /cannot pool prepared statements|^pgcm makes no backups|^before you go live|^pg01: PostgreSQL runs from the files/,
      );
    const lines = stdout.split('\n').filter((line) => !line.startsWith('Note '));
    assert.match(stdout, new RegExp(`^All is well\\. ${primary} is the primary`));
    // If there are notes, one more line has their names for pgcm explain.
    // The note on pg_ctl does not count: a cluster from pgcm init lacks it.
    const counted = stdout.trimEnd().replace(/^Note +pg01: PostgreSQL runs from the files.*\n/m, '');
    assert.ok(counted.split('\n').length <= (json.notes.length === 0 ? 12 : 13), stdout);
    for (const line of lines) assert.ok(line.length <= 80, line);
  });

  it('status and history show the last switchover', async () => {
    const run = await FailoverRun.start(cluster.playground, 'client01');
    assert.ok([0, 6].includes(await run.status()), run.text);
    const { json } = await status();
    const [last] = json.history ?? [];
    assert.equal(last?.to?.address, json.route?.address);
    const reports = history.parse(Buffer.from((await pgcm('history', '--json')).stdout), 'stdout').reports;
    assert.equal(reports[0]?.id, last?.id);
    assert.match((await pgcm('history')).stdout, new RegExp(`switchover ${last?.id ?? ''}`));
  });

  it('pgcm status reports an unreachable node and a missing proxy, and exits with status 1', async () => {
    await cluster.service('pg03', 'stop', 'pgcm-supervise');
    await cluster.service('app01', 'stop', 'pgcm-proxy');
    const vanished = async (): Promise<boolean> => (await status()).json.vanished.length > 0;
    await eventually(vanished, {
      limit: 30_000,
      every: 500,
      what: 'pgcm status reports that the proxy of app01 is gone',
    });
    const { exit, json } = await status();
    assert.equal(exit, 1);
    assert.match(json.unknown.join('\n'), /pg03:8080/);
    assert.match(json.wrong.join('\n'), /proxy app01: .*is not registered now/);
    assert.equal(json.members.length, 3);
    await cluster.service('pg03', 'start', 'pgcm-supervise');
    await cluster.service('app01', 'start', 'pgcm-proxy');
    await eventually(async () => (await status()).json.vanished.length === 0, {
      limit: 60_000,
      every: 500,
      what: 'pgcm status no longer reports a missing proxy',
    });
  });
});
