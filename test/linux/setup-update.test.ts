import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, it } from 'node:test';
import { newTemplate } from '../../src/setup/programs/bouncer.js';
import { System } from '../../src/setup/system.js';
import { releasedTemplates } from '../../src/setup/update/released-template.js';
import { readSiteFile, replaceSiteFile } from '../../src/setup/update/site-file.js';
import { parseTemplate } from '../../src/setup/update/template-entries.js';
import { mergeTemplate, type Merged, type MergeRequest } from '../../src/setup/update/template-merge.js';
import { editable } from '../../src/util/files/editable-text.js';
import { packageFile } from '../../src/util/files/package-root.js';
import { forAll } from '../support/property.js';

const old = `[databases]
* = host={{.Host}}
gone = host={{.Host}} dbname=app

; Old words about readers.
{{#if Replicas}}
app_ro = host=old
{{/if}}

[pgbouncer]
max_client_conn = 1000
; Old words about pools.
default_pool_size = 20
; Old words about timeouts.
tcp_user_timeout = 3000
`;

const wanted = `[databases]
* = host={{.Host}}

; New words about readers.
{{#if Replicas}}
app_ro = host=new
{{/if}}

[pgbouncer]
max_client_conn = 10000
; New words about pools.
default_pool_size = 20

; Words about TLS.
client_tls_sslmode = allow
client_tls_key_file = /pgcm.key
`;

/** Merges twice, because a second run must change nothing. */
function merge(own: string, more: Partial<MergeRequest> = {}): Merged {
  const request = { own, released: [old], wanted, ...more };
  const merged = mergeTemplate(request);
  assert.deepEqual(mergeTemplate({ ...request, own: merged.text }), { ...merged, changed: [] });
  return merged;
}

const updated = wanted.replace('\n\n', '\ngone = host={{.Host}} dbname=app\n\n');

describe("the update of a site's template", () => {
  it('changes, adds and removes defaults with their comments, but never removes a database', () => {
    const { text, changed, kept } = merge(old);
    assert.equal(text, updated);
    assert.deepEqual(changed, [
      '{{#if Replicas}} app_ro = host=new {{/if}} (was: {{#if Replicas}} app_ro = host=old {{/if}})',
      'max_client_conn = 10000 (was: max_client_conn = 1000)',
      'added client_tls_sslmode = allow',
      'added client_tls_key_file = /pgcm.key',
      'removed tcp_user_timeout = 3000',
    ]);
    assert.match(kept.join('\n'), /^gone = .*: clients may use this name/);
  });

  it('keeps Windows line breaks, and uses them for new lines', () => {
    assert.equal(merge(old.replaceAll('\n', '\r\n')).text, updated.replaceAll('\n', '\r\n'));
  });

  it("keeps the bytes of the site's own lines, however the file was saved", async () => {
    await forAll(100, (draw) => {
      const newline = draw.one('\n', '\r\n');
      const own = draw.many(
        4,
        (at) => `${draw.one('', '\t')}own${at}=${draw.text(4, ['\xfc', '\xc3\xbc', ' ', ';'])}`,
      );
      const lines = old.trimEnd().split('\n');
      for (const line of own) lines.splice(draw.one(1, lines.length), 0, line);
      const mark = draw.one('', '\xef\xbb\xbf');
      const file = editable(Buffer.from(mark + lines.join(newline) + newline, 'latin1'));
      const saved = file.toBytes(merge(file.text).text).toString('latin1');
      for (const line of [`${mark}[databases]`, ...own, 'max_client_conn = 10000'])
        assert.ok(saved.split(newline).includes(line), line);
    });
  });

  it('recognizes a default that is spaced differently, or ends the file without a line break', () => {
    assert.equal(merge(old.replace('max_client_conn = ', '  max_client_conn=\t').trimEnd()).text, updated);
    const short = merge('[pgbouncer]\ndefault_pool_size = 20').text;
    assert.match(short, /^default_pool_size = 20\n\n; Words about TLS/m);
  });

  it("keeps the site's values, lines, comments and sections", () => {
    const edit = (text: string): string =>
      `${text}\n[users]\nmax_client_conn = pool_mode=session\n`
        .replace(/max_client_conn = \d+/, '; Ours.\nmax_client_conn = 300\nstats_users = zoë')
        .replace('default_pool_size = 20', 'default_pool_size = 5')
        .replace(/; \w+ words about pools/, '; Our words');
    const { text, kept } = merge(edit(old));
    assert.equal(text, edit(updated));
    assert.ok(
      kept.includes(
        'max_client_conn = 300: this is your own value. The default is now "max_client_conn = 10000"',
      ),
    );
  });

  const keptLimits: Readonly<Record<string, string>> = {
    'is commented out': ';max_client_conn = 1000',
    'is in a comment of the template': '{{!\nmax_client_conn = 1000\n}}',
    'is overridden by a later line': 'max_client_conn = 1000\nmax_client_conn = 50',
    'has a condition': '{{#if Replicas}}\nmax_client_conn = 1000\n{{/if}}',
    'has a condition on its line': '{{#if Replicas}}max_client_conn = 1000{{/if}}',
  };
  for (const [how, lines] of Object.entries(keptLimits)) {
    it(`keeps a setting that ${how}`, () => {
      const { text, kept } = merge(old.replace('max_client_conn = 1000', lines));
      assert.equal(text, updated.replace('max_client_conn = 10000', lines));
      assert.match(kept.join('\n'), /max_client_conn/);
    });
  }

  it('does not bring back a database that the site has deleted', () => {
    assert.doesNotMatch(merge(old.replace(/\{\{#if[^]*\{\{\/if\}\}\n/, '')).text, /app_ro/);
  });

  it("does not mix its TLS settings with the site's", () => {
    const { text, kept } = merge(`${old}client_tls_cert_file = /ours.crt\n`);
    assert.doesNotMatch(text, /client_tls_(key|ssl)/);
    assert.match(
      kept.join('\n'),
      /client_tls_key_file is not set: it belongs with your own client_tls_cert_file/,
    );
  });

  it('does not override an included file, or change a pinned setting', () => {
    const included = new Map([['/ours.ini', 'client_tls_sslmode = require']]);
    const pinned = new Map([['max_client_conn', 'too few files']]);
    const own = old.replace('[pgbouncer]\n', '[pgbouncer]\n%include /ours.ini\n');
    assert.deepEqual(parseTemplate(own).includes, ['/ours.ini']);
    const { text, kept } = merge(own, { included, pinned });
    assert.doesNotMatch(text, /client_tls|10000/);
    assert.match(kept.join('\n'), /too few files[^]*\/ours\.ini sets client_tls_sslmode/);
  });

  it('gives a template of 0.1.0 sessions and the reset between clients, and keeps its other settings', async () => {
    const own = readFileSync(packageFile('templates/released/ac0a86a8.ini.template'), 'utf8');
    const [released, wanted] = [await releasedTemplates('app', 5432), await newTemplate('app', 5432)];
    const settings = (text: string): string[] => parseTemplate(text).entries.map((one) => one.text);
    const updated = settings(merge(own, { released, wanted }).text);
    const reset = ['server_reset_query_always = 1', 'server_reset_query = {{SessionReset}}'];
    const kept = settings(own).filter((line) => !/^(logfile|pool_mode)/.test(line));
    assert.deepEqual(updated.toSorted(), [...kept, ...reset, 'pool_mode = session'].sort());
  });

  for (const host of ['database', 'app'] as const) {
    it(`gives a released ${host} host the settings of a new one`, async () => {
      const [released, today] = [await releasedTemplates(host, 5440), await newTemplate(host, 5440)];
      const settings = (template: string): readonly string[] =>
        parseTemplate(template)
          .entries.filter(({ section }) => section === 'pgbouncer')
          .map(({ text }) => text)
          .sort();
      for (const own of released) {
        const { text } = merge(own, { released, wanted: today });
        assert.deepEqual(settings(text), settings(today));
        assert.doesNotMatch(text, /^[^;].*port=5432/m);
      }
      assert.deepEqual(merge(today, { released, wanted: today }), { text: today, changed: [], kept: [] });
    });
  }
});

describe('a file that the update replaces', () => {
  const folder = mkdtempSync(join(tmpdir(), 'pgcm-update-'));
  after(() => rmSync(folder, { recursive: true }));
  const system = new System(new AbortController().signal);

  it('keeps its mode and its bytes in any encoding, and each version gets its own copy', async () => {
    const path = join(folder, 'template');
    const bytes = Buffer.from('; caf\xe9\n', 'latin1');
    writeFileSync(path, bytes, { mode: 0o640 });
    for (const line of ['a\n', 'b\n']) {
      const file = await readSiteFile(path);
      await replaceSiteFile(system, file, file.text + line);
    }
    const files = [`${path}.before-update`, `${path}.before-update.2`, path];
    assert.deepEqual(
      files.map((one) => [readFileSync(one, 'latin1'), statSync(one).mode & 0o777]),
      ['', 'a\n', 'a\nb\n'].map((end) => [`; caf\xe9\n${end}`, 0o640]),
    );
  });

  it('is not read through a symbolic link', async () => {
    writeFileSync(join(folder, 'other'), '');
    symlinkSync(join(folder, 'other'), join(folder, 'link'));
    await assert.rejects(readSiteFile(join(folder, 'link')), /link on .*: it is a symbolic link/);
  });
});
