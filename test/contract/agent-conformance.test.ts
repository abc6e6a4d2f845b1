import assert from 'node:assert/strict';
import { execFile, execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, copyFileSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, type Server, type Socket } from 'node:net';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { XMLParser } from 'fast-xml-parser';
import { Client } from 'pg';
import { z } from 'zod';
import { eventually } from '../support/eventually.js';
import { AgentCluster } from './agent-cluster.js';
import { AGENT, OCF, type AgentMember, type Parameters } from './agent-member.js';
import { serverIdentity } from './server-process.js';
import { delayStartup } from './slow-start.js';

/**
 * ocf-tester calls xmllint to check the meta-data. The test environment has libxml2 but no xmllint, so the Python
 * script below stands in for xmllint.
 */
const XMLLINT = `#!/usr/bin/python3
import ctypes, sys
xml = ctypes.CDLL("libxml2.so.2")
for name in ("xmlReadMemory", "xmlParseDTD", "xmlNewValidCtxt"):
    getattr(xml, name).restype = ctypes.c_void_p
text = sys.stdin.buffer.read()
document = xml.xmlReadMemory(text, len(text), b"meta-data.xml", None, 0)
dtd = xml.xmlParseDTD(None, b"/usr/share/resource-agents/ra-api-1.dtd")
if not document or not dtd:
    sys.exit("the meta-data or its DTD cannot be parsed")
valid = xml.xmlValidateDtd(ctypes.c_void_p(xml.xmlNewValidCtxt()), ctypes.c_void_p(document), ctypes.c_void_p(dtd))
sys.exit(0 if valid == 1 else "the meta-data does not match the DTD")
`;

describe('OCF conformance of the pgcm resource agent', () => {
  let cluster: AgentCluster;
  let pg01: AgentMember;
  before(async () => {
    cluster = await AgentCluster.start(['pg01']);
    pg01 = cluster.members[0] ?? assert.fail();
  });
  after(() => cluster.remove());

  it('the meta-data describes each parameter that the agent reads', async () => {
    const { stdout } = await pg01.ok('meta-data');
    const parser = new XMLParser({ ignoreAttributes: false, attributeNamePrefix: '' });
    const { parameter } = META_DATA.parse(parser.parse(stdout))['resource-agent'].parameters;
    const own = [...readFileSync(AGENT, 'utf8').matchAll(/parameter\('([a-z_]+)'/g)].map(([, name]) => name);
    // The agent script does not read these parameters itself. It passes them on to pgcm supervise.
    const passed = [
      ...['rewind', 'rebuild', 'config', 'bindir', 'pgport', 'socketdir', 'logfile', 'repuser'],
      ...['conninfo_opt', 'sync_mode', 'statedir'],
    ];
    assert.deepEqual(new Set(parameter.map(({ name }) => name)), new Set([...own, ...passed]));
    for (const { name, longdesc } of parameter) assert.ok(longdesc['#text'].length > 10, name);
  });

  it('the meta-data action works without PostgreSQL, without pgcm, and for any user', () => {
    const agent = join(pg01.folder, 'tools', 'agent');
    copyFileSync(AGENT, agent);
    chmodSync(pg01.folder, 0o755);
    const text = execFileSync(agent, ['meta-data'], { encoding: 'utf8', env: {}, uid: 65534, gid: 65534 });
    chmodSync(pg01.folder, 0o700);
    assert.match(text, /<\/resource-agent>\n$/);
  });

  it('refuses an action that it does not implement', async () => {
    await pg01.expect('notify' as 'start', OCF.unimplemented);
  });

  it("passes Debian's ocf-tester", { timeout: 400_000 }, async () => {
    // Pacemaker promotes a node only after the agent has reported a promotion score. ocf-tester promotes without
    // waiting for this score. So run the agent once beforehand, until it has reported a score.
    await pg01.ok('start');
    await pg01.sends('score', '90');
    await pg01.ok('stop');
    writeFileSync(join(pg01.folder, 'tools', 'xmllint'), XMLLINT, { mode: 0o755 });
    const environment = pg01.environment();
    const options = Object.entries(environment)
      .filter(([name]) => /^OCF_RESKEY_(?!CRM_meta_)/.test(name))
      .flatMap(([name, value]) => ['-o', `${name.replace('OCF_RESKEY_', '')}=${value ?? ''}`]);
    // Copy the agent out of the Git checkout. ocf-tester also runs the agent as the user `nobody`, who might not have
    // read access to the checkout.
    const agent = '/usr/lib/ocf/resource.d/pgcm-test';
    copyFileSync(AGENT, agent);
    chmodSync(agent, 0o755);
    const { status, said } = await new Promise<{ status: unknown; said: string }>((resolve) => {
      const args = ['-v', '-n', 'pgsql', ...options, agent];
      execFile('ocf-tester', args, { env: environment, timeout: 380_000 }, (error, stdout, stderr) => {
        resolve({ status: error === null ? 0 : error.code, said: stdout + stderr });
      });
    });
    rmSync(agent);
    assert.equal(status, 0, `${said}\n${pg01.lastLines()}`);
    assert.match(said, /passed all tests/);
  });

  describe('the parameters of the resource', () => {
    // Old Pacemaker configurations repeat some pgcm options as resource parameters. This must keep working.
    it('a parameter that duplicates a pgcm option is accepted if both have the same value', async () => {
      const etcd = cluster.native.etcd.endpoints.join(',');
      const all = {
        node_list: `pg01=${pg01.address}`,
        etcd_endpoints: etcd,
        pgport: '5432',
        sync_mode: 'async',
      };
      await pg01.ok('validate-all', { ...all, statedir: pg01.state, etcd_namespace: '' });
    });

    const wrong: readonly (readonly [string, Parameters, number, RegExp])[] = [
      [
        'a mismatched node_list',
        { node_list: 'pg02=127.0.0.12' },
        OCF.generic,
        /node_list .* but the pgcm option cluster-members is pg01=/,
      ],
      [
        'a mismatched sync_mode',
        { sync_mode: 'strict' },
        OCF.generic,
        /resource parameter sync_mode is strict, but the pgcm option sync-mode is async/,
      ],
      [
        'a mismatched data directory',
        { pgdata: '/nowhere' },
        OCF.generic,
        /resource parameter pgdata is \/nowhere, but the pgcm option postgres-data-dir/,
      ],
      [
        'etcd_user_file without etcd-user',
        { etcd_user_file: '/x' },
        OCF.generic,
        /the pgcm option etcd-user is not set/,
      ],
      [
        'a mismatched node name',
        { CRM_meta_on_node: 'db1' },
        OCF.generic,
        /Pacemaker calls this node db1.*member-name/,
      ],
      ['an empty pgdata', { pgdata: '' }, OCF.configured, /pgdata is not set/],
      [
        'an unknown user',
        { pgdba: 'nobody-of-that-name' },
        OCF.installed,
        /there is no user nobody-of-that-name/,
      ],
    ];
    for (const [what, parameters, status, reason] of wrong) {
      it(`${what} is refused`, async () => {
        assert.match((await pg01.expect('validate-all', status, parameters)).said, reason);
        await pg01.expect('start', status, parameters);
        assert.deepEqual(await pg01.processes(), []);
      });
    }
  });

  it('a failed start action reports why PostgreSQL did not start', async () => {
    const file = join(pg01.data, 'postgresql.conf');
    const before = readFileSync(file, 'utf8');
    writeFileSync(file, `${before}shared_preload_libraries = 'nonexistent_library'\n`);
    assert.match((await pg01.expect('start', OCF.generic)).said, /nonexistent_library/);
    writeFileSync(file, before);
    await pg01.ok('stop');
    await pg01.ok('start');
    await pg01.ok('stop');
  });

  it('monitor succeeds while PostgreSQL replays WAL, even if the replay takes longer than probe_timeout', async () => {
    const continueStartup = delayStartup(pg01.data);
    const start = pg01.ok('start');
    await eventually(() => pg01.postmaster !== 0);
    const continued = setTimeout(3_000).then(continueStartup);
    while ((await pg01.role()) === undefined) await pg01.ok('monitor', { probe_timeout: '1' });
    await Promise.all([start, continued]);
    await pg01.ok('stop');
  });

  describe('while pgcm supervise is not running', () => {
    let client: Client;
    before(async () => {
      await pg01.ok('start');
      await pg01.stop();
      await pg01.ok('monitor');
      pg01.start();
      await pg01.sends('score', '90');
      await pg01.ok('promote');
      // In `ps`, a session of a database user named `startup` looks like the startup process of a standby. This must
      // not mislead the agent.
      await pg01.ask('CREATE ROLE startup LOGIN');
      client = new Client({ host: pg01.folder, port: 5432, user: 'startup', database: 'postgres' });
      client.on('error', () => undefined);
      await client.connect();
      await pg01.stop();
    });
    after(() => client.end());

    it('the monitor action still recognises the primary, but the promote action fails', async () => {
      await pg01.expect('monitor', OCF.runningPromoted);
      assert.match(
        (await pg01.expect('promote', OCF.generic)).said,
        /supervise does not answer.*systemctl start/,
      );
    });

    it('the promote action succeeds if pgcm supervise hangs and is then restarted', async () => {
      const socket = join(pg01.folder, 'frozen.sock');
      const listen = async (onConnection: (connection: Socket) => void): Promise<Server> => {
        const server = createServer(onConnection).listen(socket);
        await once(server, 'listening');
        chmodSync(socket, 0o666);
        return server;
      };
      // If pgcm supervise is down, the agent waits 15 s for it to come back. The server below imitates a supervise that
      // hangs for 17 s and then goes down. The agent must not count the hang towards its 15 s.
      const frozen = await listen((connection) => {
        frozen.close();
        void setTimeout(17_000).then(() => connection.destroy());
      });
      const promotion = pg01.run('promote', { socket });
      await once(frozen, 'close');
      const restarted = await listen((connection) => connection.end('0\nthe new process has answered'));
      const outcome = await promotion;
      restarted.close();
      const said = 'ocf-exit-reason:the new process has answered\n';
      assert.deepEqual(outcome, { status: OCF.success, stdout: '', said });
    });

    it('the agent runs as the PostgreSQL system user, because reading the data directory as root is unsafe', async () => {
      // The promote action waits for pgcm supervise, which leaves time to inspect the agent's process.
      const start = pg01.run('promote');
      const { uid, gid } = serverIdentity() ?? assert.fail('this test needs root');
      const text = (): string => {
        const pids = execFileSync('pgrep', ['-f', `${AGENT} promote`], { encoding: 'utf8' })
          .trim()
          .split('\n');
        return readFileSync(`/proc/${pids[0]}/status`, 'utf8');
      };
      await eventually(() =>
        new RegExp(`^Uid:(\\t${uid}){4}\\nGid:(\\t${gid}){4}\\n.*\\nGroups:\\t${gid} $`, 'm').test(text()),
      );
      await start;
    });

    it('the stop action shuts PostgreSQL down', async () => {
      await pg01.ok('stop', { stop_timeout: '5' });
      assert.deepEqual(await pg01.processes(), []);
      await pg01.expect('monitor', OCF.notRunning);
    });

    it('when pgcm supervise runs again, Pacemaker decides whether PostgreSQL starts', async () => {
      pg01.start();
      await pg01.becomes(OCF.notRunning);
      await pg01.ok('start');
      assert.equal(await pg01.role(), 'standby');
      await pg01.ok('stop');
    });
  });
});

const META_DATA = z.object({
  'resource-agent': z.object({
    parameters: z.object({
      parameter: z.array(z.object({ name: z.string(), longdesc: z.object({ '#text': z.string() }) })),
    }),
  }),
});
