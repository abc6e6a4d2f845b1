import assert from 'node:assert/strict';
import { chmodSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, it } from 'node:test';
import { EndpointIni } from '../../src/adapters/pgbouncer/endpoints/endpoint-ini.js';
import { sessionIni } from '../../src/adapters/pgbouncer/endpoints/session-ini.js';
import { whyNotOpened } from '../../src/adapters/pgbouncer/loading/file-access.js';
import { HarmCheck, type BouncerNeeds } from '../../src/adapters/pgbouncer/loading/harm-check.js';
import { PgBouncerIni } from '../../src/adapters/pgbouncer/pgbouncer-ini.js';
import { viewAt } from '../fakes/views.js';

const { signal } = new AbortController();
const view = viewAt('10.0.0.1');

describe('a template that PgBouncer would load to its harm', () => {
  const folder = mkdtempSync(join(tmpdir(), 'pgcm-harms-'));
  after(() => rmSync(folder, { recursive: true }));
  const [templateFile, configFile] = [join(folder, 'template'), join(folder, 'pgbouncer.ini')];
  const needs: BouncerNeeds = {
    ...{ admin: 'pgbouncer', usersFile: join(folder, 'users'), rulesFile: join(folder, 'rules') },
    ownFiles: [],
    ...{ socketDir: folder, port: 6432, endpoints: ['session'], isInstalled: true, sharesFiles: true },
  };
  const USUAL = `[databases]\napp = host={{.Host}}\n[pgbouncer]\nauth_type = hba\nadmin_users = pgbouncer
auth_file = ${needs.usersFile}\nauth_hba_file = ${needs.rulesFile}\nunix_socket_dir = ${folder}\n`;

  function open(template: string, more: Partial<BouncerNeeds> = {}): Promise<PgBouncerIni> {
    writeFileSync(templateFile, template);
    const harms = new HarmCheck({ ...needs, ...more });
    return PgBouncerIni.open({ templateFile, configFile, timeout: 10_000, readers: [], harms }, signal);
  }

  async function running(): Promise<PgBouncerIni> {
    rmSync(configFile, { force: true });
    const ini = await open(USUAL);
    await ini.write(view, signal);
    return ini;
  }

  it('is refused, and the last good one gets the next route', async () => {
    const ini = await running();
    const good = readFileSync(configFile, 'utf8');
    mkdirSync(join(folder, 'taken-session.log'));
    writeFileSync(join(folder, 'site.ini'), 'auth_type = md5\n');
    const lines = [
      ...[`logfile = ${folder}/no/log`, `logfile = ${folder}`, `logfile = ${folder}/taken.log`],
      ...['logfile = log', 'logfile = /dev/stdout', 'logfile = /etc/log', `pidfile = ${folder}/no/pid`],
      ...['auth_type = trust', 'auth_type = scram-sha-256', `auth_hba_file = ${templateFile}`],
      ...[`auth_file = ${templateFile}`, 'admin_users = ann', 'listen_port = 7000', 'unix_socket_dir = /'],
      ...[`client_tls_key_file = ${folder}/key`, 'user = ann', `conffile = ${templateFile}`],
      ...[`%include ${folder}/site.ini`, '[pgbouncer]\nverbose = 1'],
    ];
    for (const template of [...lines.map((line) => USUAL + line), USUAL.replace('auth_type = hba\n', '')]) {
      writeFileSync(templateFile, template);
      const { staleTemplate } = await ini.write(viewAt('10.0.0.2'), signal);
      assert.ok(staleTemplate?.startsWith(templateFile), template);
      assert.equal(readFileSync(configFile, 'utf8'), good.replaceAll('10.0.0.1', '10.0.0.2'));
      await assert.rejects(open(template), { code: 'bad-template' });
    }
  });

  it('differs from a harmless change', async () => {
    await running();
    for (const line of [`logfile = ${folder}/log`, 'logfile = /dev/null', 'admin_users = ann, pgbouncer'])
      await open(USUAL + line);
  });

  it('may have its own auth_type without the rules, and keeps one that is in use', async () => {
    await running();
    const own = `${USUAL}auth_type = cert\n`;
    await (await open(own, { rulesFile: '' })).write(view, signal);
    await open(own);
  });

  it("cannot come through an endpoint's own file", async () => {
    const pooled = await running();
    const options = {
      port: 6433,
      derive: sessionIni,
      pooled,
      abilities: { isRecent: false },
      timeout: 10_000,
    };
    const ini = new EndpointIni({ endpoint: 'session', ...options });
    for (const line of ['auth_type = trust', `logfile = ${folder}/no/log`]) {
      writeFileSync(join(folder, 'session.local.ini'), line);
      await assert.rejects(ini.isCurrent(view, signal), { code: 'bad-template' });
    }
  });

  it("is judged with the rights of PgBouncer's user", async () => {
    const stranger = { uid: 54_321, gids: [] };
    const mayOpen = async (name: string, purpose: 'read' | 'write'): Promise<boolean> =>
      (await whyNotOpened(join(folder, name), purpose, stranger)) === undefined;
    writeFileSync(join(folder, 'file'), '');
    chmodSync(join(folder, 'file'), 0o644);
    for (const [mode, expected] of [
      [0o700, [false, false, false]],
      [0o755, [true, false, false]],
      [0o777, [true, false, true]],
    ] as const) {
      chmodSync(folder, mode);
      const found = [mayOpen('file', 'read'), mayOpen('file', 'write'), mayOpen('new', 'write')];
      assert.deepEqual(await Promise.all(found), expected);
    }
  });
});
