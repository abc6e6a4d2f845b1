import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import type { Dialect } from '../../src/adapters/pgbouncer/dialect.js';
import { problemOfIni } from '../../src/adapters/pgbouncer/ini-check.js';
import { PgBouncerIni } from '../../src/adapters/pgbouncer/pgbouncer-ini.js';
import { packageFile } from '../../src/util/files/package-root.js';
import { viewAt } from '../fakes/views.js';
import { forAll } from '../support/property.js';
import { pgbouncerProgram } from './binaries.js';
import { startPgBouncer, type PgBouncerServer } from './pgbouncer-server.js';

const signal = new AbortController().signal;

const SAMPLE = `[databases]
; a comment
app = host=10.0.0.1 port=5432 password='it''s' pool_mode=session
other=dbname = app
[users]
someone = max_user_connections=5
[pgbouncer]
pool_mode = transaction
server_lifetime = 60
max_client_conn = 100
`;

for (const version of ['old', 'new'] as const) {
  describe(`whether the ${version} PgBouncer can load a file`, () => {
    let server: PgBouncerServer;
    let dialect: Dialect;
    before(async () => {
      server = await startPgBouncer({ databases: '', version });
      dialect = await server.bouncer.dialect(signal);
    });
    after(() => server.stop());

    /** PgBouncer gets an unknown section at the end. So it never starts, and its error tells how far it has read. */
    const agrees = async (ini: string): Promise<boolean> => {
      const file = join(server.folder, 'trial.ini');
      const whole = `${ini}\n[pgbouncer]\n`;
      writeFileSync(file, `${whole}[the end]\n`);
      const { stderr } = spawnSync(pgbouncerProgram(version), [file], {
        cwd: server.folder,
        encoding: 'utf8',
      });
      const problem = await problemOfIni(whole, { dialect, file, signal });
      assert.equal(
        problem === undefined,
        stderr.includes('invalid section "the end"'),
        `${ini}\n${stderr}${problem?.why}`,
      );
      return problem === undefined;
    };

    it('pgcm predicts it for every setting', async () => {
      assert.ok(dialect.defaults.size > 70);
      // These settings would send the error to another place.
      const names = [...dialect.defaults.keys()].filter((name) => !['syslog', 'logfile'].includes(name));
      for (const name of [...names, 'unknown'])
        for (const value of ['0.5', '-1', 'Session']) await agrees(`[pgbouncer]\n${name} = ${value}`);
    });

    it('pgcm predicts it for every parameter', async () => {
      const own = ['dbname', 'host', 'port', 'password', 'reserve_pool', 'pool_size', 'load_balance_hosts'];
      const more = ['client_encoding', 'datestyle', 'timezone', 'connect_query', 'application_name'];
      const shared = [...dialect.defaults.keys()].filter((name) =>
        /pool|^auth|^max|timeout|life|^user/.test(name),
      );
      for (const section of ['databases', 'users'])
        for (const name of [...own, ...more, ...shared]) await agrees(`[${section}]\na = ${name}=1`);
    });

    it('pgcm predicts it for a name in quotes', async () => {
      for (const name of ["'a b'", '"a b"', "''"]) await agrees(`[databases]\n${name} = dbname=app`);
    });

    it('pgcm predicts it for a damaged file', async () => {
      const pieces = [
        ' ',
        '\t',
        '\r',
        '\n',
        "'",
        '"',
        '=',
        ';',
        '#',
        '[',
        ']',
        '0',
        '.',
        '-',
        'e',
        'ü',
        '\u00a0',
      ];
      const verdicts = new Set<boolean>();
      await forAll(300, async (draw) => void verdicts.add(await agrees(draw.damaged(SAMPLE, pieces))));
      assert.equal(verdicts.size, 2);
    });

    it('pgcm accepts its own templates, and installs no file with a mistake at its end', async () => {
      const files = { configFile: server.iniFile, timeout: 10_000, readers: [server.bouncer] };
      for (const name of ['pgbouncer.ini.template', 'released/ac0a86a8.ini.template'])
        await PgBouncerIni.open({ ...files, templateFile: packageFile('templates', name) }, signal);
      const templateFile = join(server.folder, 'template');
      const valid = `\uFEFF[databases]\napp = host={{.Host}}\n${server.settings}`;
      writeFileSync(templateFile, valid);
      const config = await PgBouncerIni.open({ ...files, templateFile }, signal);
      writeFileSync(templateFile, `${valid}pool_size = 5\n`);
      const { staleTemplate } = await config.write(viewAt('127.0.0.2'), signal);
      assert.match(staleTemplate ?? '', /has no setting "pool_size"/);
      assert.doesNotMatch(readFileSync(server.iniFile, 'utf8'), /pool_size/);
      await server.kill();
      await server.start();
      assert.equal((await server.bouncer.databases(signal))[0]?.host, '127.0.0.2');
    });
  });
}
