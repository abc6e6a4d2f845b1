import assert from 'node:assert/strict';
import { existsSync, readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { parse } from 'smol-toml';
import { manualFiles } from '../../scripts/manual/files.js';
import { linksIn, type Link } from '../../scripts/manual/links.js';
import { parseCommandLine } from '../../src/cli/parse.js';
import { usages } from '../../src/cli/usage.js';
import { declaration, isOptionName } from '../../src/config/options.js';
import { commandNames } from '../../src/config/options/commands.js';
import { fromFlags } from '../../src/config/sources.js';
import { packageFile } from '../../src/util/files/package-root.js';
import {
  anchorsIn,
  blocksIn,
  commandsOf,
  headingsIn,
  inlineCommandOf,
  linesOf,
  sectionOf,
  spansIn,
  textOf,
} from '../support/manual.js';
import { upgradeSteps } from '../support/upgrade-steps.js';

const root = packageFile('.');

function filesIn(folder: string): readonly string[] {
  const names = readdirSync(packageFile(folder), { recursive: true }) as string[];
  return names.map((name) => join(folder, name)).filter((name) => statSync(join(root, name)).isFile());
}

const pages = filesIn('docs');
const documents = [
  'README.md',
  'CONTRIBUTING.md',
  'SECURITY.md',
  'CHANGELOG.md',
  'docker/README.md',
  ...pages,
];

const anchorsOf = (name: string): readonly string[] => anchorsIn(textOf(name));
const linksOf = (name: string): readonly Link[] => linksIn(textOf(name), name);

describe('the documentation', () => {
  it('has no dead links', () => {
    const dead = documents.flatMap((name) =>
      linksOf(name)
        .filter(({ file, anchor }) => {
          if (!existsSync(join(root, file))) return true;
          return anchor !== '' && !anchorsOf(file).includes(anchor);
        })
        .map(({ file, anchor }) => `${name}: ${file}#${anchor}`),
    );
    assert.deepEqual(dead, []);
  });

  it('links only to files that the packages and the site have', () => {
    const { files } = JSON.parse(textOf('package.json')) as { files: readonly string[] };
    const packed = ['README.md', 'LICENSE', ...files];
    const isPacked = (name: string): boolean =>
      statSync(join(root, name)).isFile() && packed.some((part) => `${name}/`.startsWith(`${part}/`));
    const manual = manualFiles(root);
    for (const name of manual) assert.ok(isPacked(name), `Write the path ${name} instead of a link to it.`);
    for (const page of pages) assert.ok(manual.includes(page), `No link leads to ${page}.`);
  });

  it('has every page and section that a message or a comment names', () => {
    const folders =
      'agent ansible bench demo docker docs package playground scripts src systemd templates test'.split(' ');
    // The templates of earlier releases stay as they were released.
    const files = folders.flatMap(filesIn).filter((name) => !name.startsWith('templates/released/'));
    const dead = files.flatMap((name) =>
      [...textOf(name).matchAll(/(?:"([^"\n]+)" in )?(?<![\w/])(docs\/[\w/-]+\.md)/g)]
        .filter(([, heading, page = '']) => {
          return (
            !pages.includes(page) || (heading !== undefined && !headingsIn(textOf(page)).includes(heading))
          );
        })
        .map(([reference]) => `${name}: ${reference}`),
    );
    assert.deepEqual(dead, []);
  });

  it('has every page in its index', () => {
    const linked = new Set(['README.md', 'docs/README.md'].flatMap(linksOf).map(({ file }) => file));
    assert.deepEqual(
      pages.filter((name) => !linked.has(name)),
      [],
    );
  });

  it('begins the README with a switchover, the four commands, and how to try, test and install pgcm', () => {
    const lines = textOf('README.md').split('\n');
    assert.match(lines.slice(0, 25).join('\n'), /\$ pgcm failover[^]*clients were paused[^]*point-in-time/);
    const top = lines.slice(0, 40).join('\n');
    assert.match(top, /`pgcm supervise`[^]*`pgcm proxy`[^]*`pgcm failover`[^]*`pgcm show-config`/);
    assert.match(top, /npm run demo[^]*--pacemaker[^]*npm test/);
    assert.match(sectionOf('README.md', 'Install'), /pgcm init[^]*pgcm join[^]*pgcm status/);
    assert.ok(lines.length <= 100);
  });

  it('takes the times beside its guarantees from the benchmarks', () => {
    const times =
      textOf('docs/high-availability.md').match(/[\d.]+ s(?= in the benchmark)/g) ?? assert.fail();
    for (const time of times) assert.ok(textOf('docs/reference/benchmarks.md').includes(time), time);
  });

  it('has the terms of the field in its headings', () => {
    const headings = pages.flatMap((page) => headingsIn(textOf(page))).join('\n');
    const terms =
      'high availability,split brain,RPO,RTO,point-in-time recovery,rolling restart,disaster recovery,uninstall';
    for (const term of terms.split(',')) assert.match(headings, new RegExp(`\\b${term}\\b`, 'i'));
  });

  it('installs on its first page as the README does', () => {
    assert.deepEqual(commandsOf('docs/start.md', '1. Install'), commandsOf('README.md', 'Install'));
  });

  it("takes the README's figures from the benchmarks", () => {
    const figures = sectionOf('README.md', 'Figures').match(/\d+\.\d+ s\b/g) ?? [];
    assert.notEqual(figures.length, 0);
    assert.deepEqual(
      figures.filter((figure) => !textOf('docs/reference/benchmarks.md').includes(figure)),
      [],
    );
  });
});

/** The arguments of each call of pgcm in a line for the shell. */
function callsIn(line: string): readonly (readonly string[])[] {
  const start = /(?:^|&& |\| |; |-- |sudo |npx |(?<!-)exec \w+ )pgcm ([^|&;<>]*?)(?= \d?[|&;<>]|;|$)/g;
  return [...line.matchAll(start)].map(([, words = '']) => words.trim().split(/ +/));
}

const placeholders = new Map([
  ['ADDRESS', '10.0.0.100'],
  ['COMMAND', 'status'],
]);

function mistakesIn(words: readonly string[]): readonly string[] {
  const invocation = parseCommandLine(words.map((word) => placeholders.get(word) ?? word));
  if (invocation.kind !== 'command') return [];
  const command = commandNames.find((name) => name === invocation.topic);
  const { candidates, problems } = fromFlags(invocation.flags, command);
  const values = candidates.flatMap(({ where, reading }) => (reading.ok ? [] : [`${where}: ${reading.why}`]));
  return [...invocation.problems, ...problems, ...values].map((why) => `pgcm ${words.join(' ')}: ${why}`);
}

describe('the commands and options in the documentation', () => {
  const linesIn = (name: string): readonly string[] => blocksIn(textOf(name)).flatMap(linesOf);

  it('are found wherever a shell would run them, and checked', () => {
    const text =
      'Run `pgcm\nvip`.\n\n1. Or:\n\n       a$ b && pgcm failover --too pg01 \\\n  --force | c   # pgcm no\n';
    const lines = [...spansIn(text), ...blocksIn(text.replace('\n  --', '\n        --')).flatMap(linesOf)];
    assert.deepEqual(lines.flatMap(callsIn), [['vip'], ['failover', '--too', 'pg01', '--force']]);
    for (const wrong of ['failover --too pg01', 'status --force', 'maintenance of', 'fail-over']) {
      assert.equal(mistakesIn(wrong.split(' ')).length, 1, wrong);
    }
  });

  it('in code blocks and in the help are accepted by pgcm', () => {
    const examples = Object.values(usages).flatMap((usage) => usage.examples);
    const calls = [...documents.flatMap(linesIn), ...examples].flatMap(callsIn);
    assert.ok(calls.length > 60);
    assert.deepEqual(calls.flatMap(mistakesIn), []);
  });

  it('in sentences are accepted by pgcm, except that an option may lack its value', () => {
    const calls = documents.flatMap((name) => spansIn(textOf(name))).flatMap(callsIn);
    assert.ok(calls.length > 200);
    assert.deepEqual(
      calls.flatMap(mistakesIn).filter((mistake) => !mistake.endsWith('the value is missing')),
      [],
    );
  });

  it('that the tests of installed hosts run are where these tests look for them', () => {
    assert.equal(commandsOf('docs/operations.md', 'Check the cluster')[0], 'pgcm status');
    assert.equal(commandsOf('docs/operations.md', 'Move the primary')[0], 'pgcm failover');
    assert.equal(upgradeSteps().serveRole, "pgcm roles app1 '*' migrator");
    const ofVip = (pattern: RegExp): string =>
      inlineCommandOf('docs/vip.md', 'Show, change and remove it', pattern);
    assert.deepEqual([/^pgcm vip 10/, /--remove/].map(ofVip), ['pgcm vip 10.0.0.101', 'pgcm vip --remove']);
  });

  it('in the form of config.toml exist, and accept their values', () => {
    // The settings of PostgreSQL and PgBouncer have no hyphen in their names.
    const settings = documents
      .flatMap((name) => [...linesIn(name), ...spansIn(textOf(name))])
      .filter((line) => /^[a-z]+(-[a-z]+)+ = /.test(line));
    assert.ok(settings.length > 30);
    const isValid = ([name, value]: [string, unknown]): boolean =>
      isOptionName(name) && declaration(name).kind.readToml(value).ok;
    assert.deepEqual(
      settings.filter((line) => !Object.entries(parse(line)).every(isValid)),
      [],
    );
  });
});
