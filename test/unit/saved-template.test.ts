import assert from 'node:assert/strict';
import { readFileSync, truncateSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { describe, it } from 'node:test';
import { hasCode } from '../../src/domain/errors.js';
import type { Dialect } from '../../src/adapters/pgbouncer/dialect.js';
import { EndpointIni } from '../../src/adapters/pgbouncer/endpoints/endpoint-ini.js';
import { sessionIni } from '../../src/adapters/pgbouncer/endpoints/session-ini.js';
import { PgBouncerIni } from '../../src/adapters/pgbouncer/pgbouncer-ini.js';
import { compileTemplate } from '../../src/adapters/templates/template.js';
import { viewAt } from '../fakes/views.js';
import { temporaryFile } from '../support/config.js';
import { forAll } from '../support/property.js';

const never = new AbortController().signal;
const view = viewAt('10.0.0.1');
const VALID = '[databases]\napp = host={{.Host}}\n[pgbouncer]\npool_mode = transaction\n';

const dialect: Dialect = {
  version: '1.18.0',
  defaults: new Map(
    Object.entries({ pool_mode: 'session', server_lifetime: '3600', max_client_conn: '100' }),
  ),
};

function open(templateFile: string, answer = (): Dialect | undefined => dialect): Promise<PgBouncerIni> {
  const ask = (): Promise<Dialect> =>
    Promise.resolve().then(() => answer() ?? assert.fail('PgBouncer is down'));
  const configFile = `${templateFile}.ini`;
  return PgBouncerIni.open({ templateFile, configFile, timeout: 10_000, readers: [{ dialect: ask }] }, never);
}

async function generated(template: string | Buffer): Promise<Buffer> {
  const config = await open(temporaryFile(template));
  const { leads } = await config.write(view, never);
  assert.deepEqual([...leads.databases.keys()], ['app']);
  return readFileSync(config.name);
}

describe('a template as people save it', () => {
  it('reaches the generated file byte for byte, without a byte order mark', async () => {
    await forAll(40, async (draw) => {
      const password = `x${draw.text(6, ['a', '\xfc', '\xdf', '\xc3\xbc', '\xa0', '\x85', '\xe2\x80\xa8', '\\', '"'])}`;
      const heading = draw.one('[databases]', ' [databases] ; ours');
      const lines = [heading, `\tapp=host={{.Host}} password=${password} `, '[pgbouncer]', ''];
      const text = lines.join(draw.one('\n', '\r\n'));
      const bytes = Buffer.from(draw.one('', '\xef\xbb\xbf') + text, 'latin1');
      assert.equal((await generated(bytes)).toString('latin1'), text.replace('{{.Host}}', '10.0.0.1'));
    });
  });

  it('may be in UTF-16, or have carriage returns as line ends', async () => {
    for (const saved of [Buffer.from(`\uFEFF${VALID}`, 'utf16le'), VALID.replaceAll('\n', '\r')])
      assert.deepEqual(await generated(saved), await generated(VALID));
  });

  it('is accepted, or refused with its name, however it is damaged', async () => {
    const whole = `${VALID}[databases]\n{{#each Replicas}}\nr{{@index}} = host={{Address}}\n{{/each}}\n`;
    const pieces = [
      '{{',
      '}}',
      '{',
      '#',
      '(',
      '"',
      '\\',
      '\0',
      '~',
      '{{else}}',
      '{{^}}',
      '{{!',
      '{{/*',
      '[',
      '../',
    ];
    await forAll(200, async (draw) => {
      const file = temporaryFile(draw.damaged(whole, pieces));
      await open(file).catch((error: unknown) => {
        assert.ok(hasCode(error, 'bad-template') && error.message.startsWith(file), String(error));
      });
    });
  });

  it('is refused beyond a limit', async () => {
    const nested = (start: string, end: string, count: number): string =>
      `${start.repeat(count)}{{@root.Host}}${end.repeat(count)}`;
    compileTemplate(nested('{{#if Host}}', '{{/if}}', 32).repeat(2), 't');
    compileTemplate(`{{Host}}{{!-- ${'{{#if}}'.repeat(40)} --}}`, 't');
    for (const [text, expected] of [
      [nested('{{#if Host}}\n', '{{/if}}\n', 5_000), /t:33:1: blocks are nested more than 32 levels deep/],
      [`{{#if Host}}${'{{else if Host}}\n'.repeat(5_000)}{{/if}}`, /nested more than 32/],
      [nested('{{#each @root.Members}}', '{{/each}}', 30), /#each is nested more than 4/],
      ['{{Host}}\n'.repeat(20_001), /more than 20000 placeholders/],
      [`\n${'x'.repeat(70_000)}`, /t:2:1: this line has more than 65536 characters/],
    ] as const)
      assert.throws(() => compileTemplate(text, 't'), expected);
    const huge = temporaryFile('');
    truncateSync(huge, 1_024 ** 3);
    await assert.rejects(open(huge), { code: 'bad-template', message: /is larger than 16MB/ });
    await assert.rejects(open('/dev/zero'), { code: 'bad-template', message: /not a regular file/ });
  });
});

describe('a template whose result PgBouncer could not load', () => {
  it('is refused, with the line and the cause', async () => {
    const included = temporaryFile('\uFEFFmax_client_conn = 5\n');
    for (const [line, expected] of Object.entries({
      'pool_mod = session':
        /:5: PgBouncer could not load the generated file: PgBouncer 1.18.0 has no setting "pool_mod"/,
      'pool_mode = session ; ours': /:5: .*must be one of .*A comment needs a line of its own/,
      'server_lifetime = 60s': /:5: .*number of seconds, without a unit/,
      'max_client_conn\u00a0= 5': /:5: .*invisible character/,
      '[Users]': /:5: .*there is no section "Users"/,
      '[databases]\nb = host={{.Host}} pool_sise=5': /:6: .*no parameter "pool_sise"/,
      '[databases]\n{{#unless Sync}}b = password={{/unless}}': /line 6 of the generated file: the entry "b"/,
      [`%include ${included}`]: /:5: .*file\d+:1: this line begins with a byte order mark/,
      [`%include ${included}.missing`]: /:5: .*does not exist/,
    }))
      await assert.rejects(open(temporaryFile(`${VALID}${line}\n`)), {
        code: 'bad-template',
        message: expected,
      });
  });

  it('does not replace the last valid template', async () => {
    const file = temporaryFile(VALID);
    const config = await open(file);
    writeFileSync(file, `${VALID}typo = 1\n`);
    assert.match((await config.write(view, never)).staleTemplate ?? '', /has no setting "typo"/);
    assert.equal(readFileSync(config.name, 'utf8'), VALID.replace('{{.Host}}', '10.0.0.1'));
  });

  it('is noticed later if PgBouncer did not answer at first', async () => {
    const answers: Dialect[] = [];
    const config = await open(temporaryFile(`${VALID}typo = 1\n`), () => answers[0]);
    await config.write(view, never);
    assert.equal(config.isCurrent(view), false);
    answers.push(dialect);
    await assert.rejects(config.write(view, never), /has no setting "typo"/);
  });

  it('is accepted if only a later PgBouncer, or a file that pgcm cannot find, could tell', async () => {
    await open(temporaryFile(`${VALID}[databases]\nb = novelty=1\n`), () => ({
      ...dialect,
      version: '1.40.0',
    }));
    await open(temporaryFile('%include relative.ini\napp = host={{.Host}}\n'));
  });

  it('the local settings of an endpoint are checked, too', async () => {
    const pooled = await open(temporaryFile(VALID));
    const ini = new EndpointIni({
      endpoint: 'session',
      port: 1,
      derive: sessionIni,
      pooled,
      abilities: { isRecent: false },
      timeout: 10_000,
    });
    writeFileSync(`${dirname(pooled.name)}/session.local.ini`, 'max_client_conn = 5 ; ours\n');
    await assert.rejects(
      ini.isCurrent(view, never),
      /session.local.ini: max_client_conn must be a whole number/,
    );
    await ini.write(view, never);
    assert.doesNotMatch(readFileSync(ini.name, 'utf8'), /; ours/);
  });
});
