import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { run } from '../../src/cli/run.js';
import {
  agentDefaults,
  agentTimeouts,
  meaningOf,
  pcsCalls,
  pick,
  playgroundMeaning,
  withoutTimeouts,
  type Pairs,
} from '../support/cluster-meaning.js';

const members = 'pg01=10.0.0.1 pg02=10.0.0.2 pg03=10.0.0.3';

/** The options that describe the playground, which is pgcm's test cluster. */
const playground: Pairs = { 'cluster-members': members, 'postgres-data-dir': '/var/lib/postgresql/15/main' };

const rebuilding = ['--agent-rebuild'];

interface Ran {
  readonly status: number;
  readonly stdout: string;
  readonly stderr: string;
}

async function pgcm(tool: string, options: Pairs, switches: readonly string[] = []): Promise<Ran> {
  const text = { stdout: '', stderr: '' };
  const output = (name: 'stdout' | 'stderr') => ({
    isTerminal: false,
    write: (written: string) => void (text[name] += written),
  });
  const flags = Object.entries(options).map(([name, value]) => `--${name}=${value}`);
  const status = await run(
    ['cluster-config', tool, ...flags, ...switches],
    {},
    { stdout: output('stdout'), stderr: output('stderr') },
    new AbortController().signal,
  );
  return { status, ...text };
}

async function rendered(
  tool: 'crm' | 'pcs',
  options: Pairs,
  switches: readonly string[] = [],
): Promise<string> {
  const { status, stdout, stderr } = await pgcm(tool, options, switches);
  assert.deepEqual([status, stderr], [0, '']);
  return stdout;
}

/** `pgcm cluster-config` prints the Pacemaker configuration for crm or pcs. "The agent" is pgcm's resource agent. */
describe('cluster-config', () => {
  for (const tool of ['crm', 'pcs'] as const) {
    for (const fencing of ['playground', 'none'] as const) {
      it(`${tool}: prints the same settings that the playground uses (fencing: ${fencing})`, async () => {
        const switches = [...rebuilding, ...(fencing === 'none' ? ['--no-fencing'] : [])];
        const meaning = meaningOf(tool, await rendered(tool, playground, switches));
        const theirs = playgroundMeaning(members, fencing);
        assert.deepEqual(withoutTimeouts(meaning.operations), withoutTimeouts(theirs.operations));
        const { resource, properties, meta, clone } = meaning;
        assert.deepEqual(
          { resource, properties, meta, clone },
          {
            resource: theirs.resource,
            properties: theirs.properties,
            meta: theirs.meta,
            clone: theirs.clone,
          },
        );
        // If the playground does not set a parameter, the printed value must be the agent's default.
        assert.deepEqual(meaning.parameters, {
          ...pick(agentDefaults(), Object.keys(meaning.parameters)),
          ...theirs.parameters,
        });
      });
    }

    it(`${tool}: uses the timeouts that the agent recommends, unless overridden by --agent-start-timeout`, async () => {
      const meaning = meaningOf(tool, await rendered(tool, playground));
      const timeouts = Object.entries(meaning.operations).map(([key, pairs]) => [key, pairs['timeout']]);
      assert.deepEqual(Object.fromEntries(timeouts), agentTimeouts());
      const patient = meaningOf(
        tool,
        await rendered(tool, { ...playground, 'agent-start-timeout': '1h0m0.5s' }),
      );
      assert.equal(patient.operations['start 0s']?.['timeout'], '3601s');
    });

    it(`${tool}: passes only the parameters pgdata, socket and rebuild to the agent`, async () => {
      const options = { ...playground, 'agent-socket': '/run/other/socket' };
      assert.deepEqual(meaningOf(tool, await rendered(tool, options)).parameters, {
        ...{ pgdata: '/var/lib/postgresql/15/main', socket: '/run/other/socket', rebuild: 'no' },
      });
    });

    it(`${tool}: a flag for a setting of PostgreSQL becomes a parameter that the agent declares`, async () => {
      const pinned = [
        ['agent-state-dir', 'statedir', '/srv/state'],
        ['postgres-bin-dir', 'bindir', '/opt/bin'],
        ['postgres-config-file', 'config', '/etc/pg.conf'],
        ['postgres-log-file', 'logfile', '/srv/pg.log'],
        ['postgres-port', 'pgport', '5432'],
        ['postgres-socket-dir', 'socketdir', '/run/pg'],
        ['standby-conninfo', 'conninfo_opt', 'sslmode=require connect_timeout=5'],
        ['standby-user', 'repuser', 'copier'],
        ['sync-mode', 'sync_mode', 'strict'],
      ] as const;
      const flags = Object.fromEntries(pinned.map(([flag, , value]) => [flag, value]));
      const { parameters } = meaningOf(tool, await rendered(tool, { ...playground, ...flags }));
      for (const [, name, value] of pinned) {
        assert.equal(parameters[name], value);
        assert.equal(agentDefaults()[name], '', `the agent does not declare ${name}`);
      }
    });

    it(`${tool}: --pacemaker-resource names the clone resource, and the primitive inside it gets a different name`, async () => {
      const other = meaningOf(tool, await rendered(tool, { ...playground, 'pacemaker-resource': 'pgsql' }));
      assert.equal(other.resource, 'pgsql of pgsql-member');
    });
  }

  it('crm: each printed comment is also valid as an XML comment, because crmsh stores comments in XML', async () => {
    for (const switches of [[], ['--no-fencing']]) {
      const comments = (await rendered('crm', playground, switches))
        .split('\n')
        .filter((line) => line.startsWith('#'));
      assert.equal(comments.length, 1);
      assert.deepEqual(
        comments.filter((line) => line.includes('--') || line.endsWith('-')),
        [],
      );
    }
  });

  it('pcs: changes the configuration in a file, and loads this file into the cluster in one step', async () => {
    const calls = pcsCalls(await rendered('pcs', playground));
    const inFile = calls.slice(1, -1);
    assert.deepEqual([calls[0]?.[1], calls.at(-1)?.[1]], ['cib', 'cib-push']);
    assert.ok(inFile.length > 0 && inFile.every(([option]) => option === '-f'));
  });

  it('pcs: uses only commands that pcs 0.11 and pcs 0.12 understand in the same way', async () => {
    const calls = pcsCalls(await rendered('pcs', playground));
    // Both versions need --force to accept a duration in milliseconds.
    const inMilliseconds = calls.filter((words) => words.some((word) => /=\d+ms$/.test(word)));
    assert.ok(inMilliseconds.length > 0 && inMilliseconds.every((words) => words.includes('--force')));
    // "resource create" must not contain "promotable". One pcs version applies the options after this word to the
    // clone, but the other version applies them to the primitive.
    const create = calls.find((words) => words.includes('create'));
    assert.equal(create?.includes('promotable'), false);
  });

  it('reports all missing options at once, and prints no configuration', async () => {
    const { status, stdout, stderr } = await pgcm('pcs', {});
    assert.deepEqual([status, stdout], [2, '']);
    for (const name of ['cluster-members', 'postgres-data-dir']) {
      assert.match(stderr, new RegExp(name));
    }
  });

  const bad: readonly (readonly [option: string, value: string])[] = [
    ['cluster-members', 'pg01=10.0.0.1'],
    ['cluster-members', 'pg01=10.0.0.1,pg01=10.0.0.2'],
    ['cluster-members', 'pg01=10.0.0.1,pg02=10.0.0.1'],
    ['cluster-members', 'pg-01=10.0.0.1,PG_01=10.0.0.2'],
    ['cluster-members', 'pg01=10.0.0.1,pg02'],
    ['cluster-members', 'pg01=10.0.0.1,pg$(id)=10.0.0.2'],
    ['cluster-members', 'pg01=10.0.0.1,pg02=localhost'],
    ['postgres-data-dir', '/srv/my data'],
    ['postgres-data-dir', 'data'],
    ['agent-socket', '/run/$(reboot)'],
    ['pacemaker-resource', 'ms Postgresql'],
    ['pacemaker-resource', '1ms'],
    ['postgres-bin-dir', '/opt/$(id)'],
    ['standby-user', 'a"b'],
    ['standby-conninfo', "options='-c x'"],
  ];
  for (const [option, value] of bad) {
    it(`refuses ${option} ${value}`, async () => {
      const { status, stdout, stderr } = await pgcm('pcs', { ...playground, [option]: value });
      assert.deepEqual([status, stdout], [2, '']);
      assert.match(stderr, new RegExp(`${option}.*\\S`));
    });
  }
});
