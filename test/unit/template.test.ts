import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { describeError, hasCode } from '../../src/domain/errors.js';
import { compileTemplate } from '../../src/adapters/templates/template.js';
import { checkNames } from '../../src/adapters/templates/template-check.js';
import type { Shape } from '../../src/adapters/templates/template-names.js';
import Handlebars from 'handlebars';
import { topologyOf } from '../fakes/topologies.js';
import { viewAt } from '../fakes/views.js';

const render = (text: string, host = '10.0.0.1'): string => compileTemplate(text, 'ini').render(viewAt(host));

/**
 * Compiles an invalid template, and returns the position and reason of the error. Asserts that the message starts with
 * the path of the template.
 */
function mistake(text: string): { at: string; why: string } {
  try {
    compileTemplate(text, '/etc/pgbouncer/pgbouncer.ini.template');
  } catch (error) {
    assert.ok(hasCode(error, 'bad-template'), `the error must have the code bad-template: ${String(error)}`);
    // Users must not see the raw Handlebars error, which lists internal token names.
    assert.doesNotMatch(describeError(error), /Parse error|Expecting|got '/);
    const [, at, why] =
      /^\/etc\/pgbouncer\/pgbouncer\.ini\.template:(\d+:\d+): (.*)$/.exec(error.message) ?? [];
    assert.ok(at !== undefined && why !== undefined, error.message);
    return { at, why };
  }
  assert.fail(`this template must be refused, but was accepted: ${text}`);
}

describe('a template', () => {
  it('replaces each supported form of the Host placeholder with the address of the primary', () => {
    for (const form of [
      '{{.Host}}',
      '{{ .Host }}',
      '{{  .Host}}',
      '{{Host}}',
      '{{ Host }}',
      '{{host}}',
      '{{{host}}}',
      '{{./host}}',
      '{{@root.Host}}',
    ]) {
      assert.equal(
        render(`a = host=${form} port=5432\n`),
        'a = host=10.0.0.1 port=5432\n',
        `${form} must be replaced by the address`,
      );
    }
    assert.equal(render('{{.Host}}', 'fd00::1'), 'fd00::1');
  });

  it('leaves all other text unchanged, byte for byte', () => {
    const text = `; {.Host} .Host $Host {{.Host}}\r\n\t[databases]\n* = user='a&b' password="<'x'>" # ü \\ \\n }} }\n\n\n`;
    assert.equal(render(text), text.replace('{{.Host}}', '10.0.0.1'));
  });

  it('does not escape values for HTML', () => {
    assert.equal(render('{{.Host}} {{Host}}', `a&b<c>"'=`), `a&b<c>"'= a&b<c>"'=`);
  });

  it('supports Go-style trim markers and comments', () => {
    assert.equal(render('a=  \n {{- .Host -}}  \n b'), 'a=10.0.0.1b');
    assert.equal(render('a\n{{/* {{.Other}} \n }} */}}\nb{{.Host}}'), 'a\n\nb10.0.0.1');
    assert.equal(render('a\n{{- /* c */ -}}\nb{{.Host}}'), 'ab10.0.0.1');
    assert.equal(render('{{!-- {{.Other}} --}}{{! .Other }}{{.Host}}'), '10.0.0.1');
  });

  it('supports #if, #unless and else', () => {
    const text =
      '{{#if Host}}\nyes {{.Host}}\n{{else}}\nno\n{{/if}}\n{{#unless host}}no{{else}}yes{{/unless}}\n';
    assert.equal(render(text), 'yes 10.0.0.1\nyes\n');
  });

  it('has placeholders for the standbys, the members and the cluster', () => {
    const view = viewAt('10.77.0.11', topologyOf('pg01'));
    const whole = (text: string, of = view): string => compileTemplate(text, 'file').render(of);
    assert.equal(
      whole(
        '{{#each Members}}{{Name}} {{Address}} {{Role}} {{SyncState}} {{Healthy}} {{../Host}}\n{{/each}}',
      ),
      'pg01 10.77.0.11 primary unknown true 10.77.0.11\n' +
        'pg02 10.77.0.12 standby sync true 10.77.0.11\n' +
        'pg03 10.77.0.13 standby async true 10.77.0.11\n',
    );
    assert.equal(whole('{{#each Standbys}}{{#if Lag}}{{Lag}}{{else}}?{{/if}} {{/each}}'), '0 0 ');
    assert.equal(whole('{{#each Members}}{{#if Lag}}{{Lag}}{{else}}?{{/if}}{{/each}}'), '?00');
    const sync = '{{#if Sync}}{{Sync.Name}}={{.Sync.Address}}{{else}}none{{/if}}';
    assert.equal(whole(sync), 'pg02=10.77.0.12');
    assert.equal(whole(sync, viewAt('10.77.0.11')), 'none');
    const cluster =
      '{{#unless Cluster}}unknown{{else}}{{Cluster.SystemIdentifier}} {{Cluster.Timeline}} {{Cluster.State}}{{/unless}}';
    assert.equal(whole(cluster), '7318294650912345678 1 up');
    assert.equal(whole(cluster, viewAt('10.77.0.11')), 'unknown');
    assert.equal(whole('{{#each Replicas}}{{Name}}{{else}}none{{/each}}', viewAt('10.77.0.11')), 'none');
    assert.equal(whole('{{#each Members}}{{#if Healthy}}{{Name}} {{/if}}{{/each}}'), 'pg01 pg02 pg03 ');
  });

  it('treats {{ after a backslash as literal text', () => {
    assert.equal(render('\\{{Host}} {{Host}}'), '{{Host}} 10.0.0.1');
  });

  for (const [what, text, at, why] of [
    [
      'an unknown name',
      'x\n  {{.Hots}} {{.Host}}',
      '2:6',
      /there is no name "Hots" here; use one of Host, host/,
    ],
    ['an unknown name in Handlebars syntax', '{{Host}} {{ primary }}', '1:13', /"primary"/],
    ['an unknown name inside a block', '{{Host}}\n{{#if Host}}\n\n {{.Foo}}{{/if}}', '4:5', /"Foo"/],
    ['an unknown name after {{else}}', '{{Host}}{{#if Host}}\n{{else}}\n{{Foo}}{{/if}}', '3:3', /"Foo"/],
    ['an unknown name in {{else if}}', '{{#if Host}}\n{{else if Foo}}\n{{/if}}', '2:11', /"Foo"/],
    ['a name that every JavaScript object has', '{{.Host}} {{constructor}}', '1:13', /"constructor"/],
    [
      'an optional value outside #if',
      'x\n{{Host}} {{Sync.Address}}',
      '2:12',
      /Sync may be missing: put this placeholder between {{#if Sync}}/,
    ],
    [
      '{{Lag}} outside #if Lag',
      '{{#each Standbys}}{{Lag}}{{/each}}',
      '1:21',
      /Lag may be missing: .*{{#if Lag}}/,
    ],
    [
      'Sync.Name in the else branch of #if Sync',
      '{{#if Sync}}{{else}}{{Sync.Name}}{{/if}}',
      '1:23',
      /Sync may be missing/,
    ],
    [
      'Cluster.State inside #unless Cluster',
      '{{#unless Cluster}}{{Cluster.State}}{{/unless}}',
      '1:22',
      /Cluster may/,
    ],
    [
      'a placeholder that prints a whole member object',
      '{{Host}}{{#if Sync}}{{Sync}}{{/if}}',
      '1:23',
      /is an object: use Sync.Name/,
    ],
    ['a placeholder that prints a list', '{{Replicas}}', '1:3', /Replicas is a list/],
    [
      'an unknown field of a member',
      '{{#each Members}}{{Adress}}{{/each}}',
      '1:20',
      /here; use one of Name, Address/,
    ],
    ['a field access on a string', '{{.Host.Name}}', '1:4', /"Host\.Name"/],
    ['../ at the top level', '{{../Host}}', '1:3', /"\.\.\/Host"/],
    ['a placeholder that prints the root object', '{{this}}', '1:3', /"this"/],
    ['a helper', '{{lookup Host 1}}', '1:1', /lookup cannot have arguments/],
    ['an unknown helper', '{{Host}}\n{{upper Host}}', '2:1', /upper cannot have arguments/],
    ['a string literal', '{{"Host"}}', '1:1', /does not support the expression/],
    ['a number', '{{1}}', '1:1', /write a name/],
    ['an unknown block', '{{#with Host}}{{/with}}', '1:1', /no block "with"/],
    ['a value used as a block, as in {{#Host}}', '{{#Host}}{{/Host}}', '1:1', /no block "Host"/],
    ['#each over a string', '{{#each Host}}{{/each}}', '1:9', /Host is not a list/],
    ['a partial', 'x\n {{> other}}', '2:2', /partials/],
    ['an unclosed block', '{{Host}}\n{{#if Host}}\nx\n', '4:1', /is not closed/],
    [
      'a mismatched closing tag',
      '{{Host}}\n {{#if Host}}\n{{/each}}',
      '2:5',
      /{{#if}} ends with {{\/each}}, but must end with {{\/if}}/,
    ],
    ['a closing tag without an opening tag', '{{Host}}\n{{/if}}', '2:1', /has no beginning/],
    ['a placeholder without the last brace', 'a\nb {{Host}\n', '2:9', /the closing }} is missing/],
    [
      'a template whose text ends in the middle of a placeholder',
      'a\n{{Host',
      '2:3',
      /the closing }} is missing/,
    ],
    ["Go's if", '{{.Host}}\n{{if .Host}}x{{end}}', '2:1', /"{{if .Host}}" is an action of Go's/],
    ["Go's range", '{{.Host}} {{- range .Hosts }}{{ end -}}', '1:11', /range .* is an action of Go's/],
    ["Go's printf", '{{printf "%s" .Host}}', '1:1', /printf .* is an action of Go's/],
    ["Go's pipeline", '{{.Host | printf "%q"}}', '1:1', /the expression/],
    ["Go's variable", 'x {{$h := .Host}}', '1:3', /the expression/],
    ["Go's dot", 'x {{.}}', '1:3', /the expression/],
    ['a backslash before a Go-style placeholder', 'C:\\{{.Host}}', '1:4', /a backslash before/],
    [
      'a template without a placeholder',
      '[databases]\nx = host=10.0.0.1\n',
      '1:1',
      /uses neither {{.Host}} nor/,
    ],
    ['a template whose only placeholder is in a comment', '{{! {{Host}}\n', '1:1', /uses neither/],
    ['an empty template', '', '1:1', /uses neither/],
  ] as const) {
    it(`refuses ${what}, and reports line and column`, () => {
      const found = mistake(text);
      assert.match(found.why, why);
      assert.equal(found.at, at);
    });
  }

  it('reports the correct column after a Go-style placeholder', () => {
    assert.equal(mistake('{{.Host}}{{ .Host }}{{- .Host -}}{{/* c */}}{{Foo}}').at, '1:47');
    assert.equal(mistake('{{/* a\nb */}}\r\n{{.Host}}{{Foo}}').at, '3:12');
  });

  it('refuses {{Host}} inside #each, because a name from outside the loop needs the prefix ../ or @root', () => {
    const text: Shape = { kind: 'text' };
    const item: Shape = { kind: 'fields', fields: { Name: text } };
    const names: Shape = { kind: 'fields', fields: { Host: text, Standbys: { kind: 'list', item } } };
    const why = (template: string): string | undefined =>
      checkNames(Handlebars.parse(template), names).mistake?.why;
    assert.equal(
      why('{{#each Standbys}}{{Name}}{{this.Name}}{{@index}}{{../Host}}{{@root.Host}}{{/each}}'),
      undefined,
    );
    assert.match(
      why('{{#each Standbys}}{{Host}}{{/each}}') ?? '',
      /there is no name "Host" here; use one of Name/,
    );
    assert.match(why('{{#each Standbys}}{{else}}{{Name}}{{/each}}') ?? '', /"Name"/);
    assert.match(why('{{Standbys}}') ?? '', /is a list: use #each/);
    assert.match(why('{{@index}}') ?? '', /"@index"/);
    assert.match(why('{{#each Standbys as |s|}}{{/each}}') ?? '', /as \|...\|/);
  });
});
