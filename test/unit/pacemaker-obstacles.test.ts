import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { describe, it } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseConstraints } from '../../src/managers/pacemaker/constraints.js';
import { parseControllerState, settledState } from '../../src/managers/pacemaker/tools.js';
import { readCrmMon } from '../../src/managers/pacemaker/crm-mon.js';
import { obstaclesOf } from '../../src/managers/pacemaker/obstacles.js';
import { awayAmong } from '../../src/domain/checks/away.js';
import { hasCode } from '../../src/domain/errors.js';
import { packageFile } from '../../src/util/files/package-root.js';
import { useVirtualTime } from '../support/virtual-time.js';
import type { Finding } from '../../src/domain/checks/finding.js';
import { assertHas } from '../fakes/switchover-run.js';

useVirtualTime();

const never = new AbortController().signal;

/** Reads a fixture: Pacemaker 2.1.5 output for a three-node cluster that uses ocf:heartbeat:pgsql. */
const fixture = (...path: string[]): string => readFileSync(packageFile('test', 'fixtures', ...path), 'utf8');
const healthy = fixture('crm_mon', 'healthy.xml');
const operators = fixture('cib', 'operator-constraints.xml');

/**
 * The simulated current time. By then, the constraint `old` in operator-constraints.xml has expired, but
 * `cli-prefer-msPostgresql` is still active.
 */
const now = Date.parse('2026-11-21T13:06:00Z');

function obstacles({
  mon = healthy,
  constraints = '<constraints/>',
  controller = 'S_IDLE',
  lockFile,
}: {
  mon?: string;
  constraints?: string;
  controller?: string;
  lockFile?: string;
} = {}): readonly Finding[] {
  const resource = 'msPostgresql';
  const read = { mon: readCrmMon(mon, resource), constraints: parseConstraints(constraints) };
  return obstaclesOf({ ...read, resource, controller, lockFile, now });
}

/** Returns the only obstacle. Fails unless there is exactly one. */
function only(given: Parameters<typeof obstacles>[0]): Finding {
  const [first, ...more] = obstacles(given);
  assert.deepEqual(more, []);
  return first ?? assert.fail('exactly one obstacle was expected, but none was reported');
}

const has = (given: Parameters<typeof obstacles>[0], expected: Record<string, unknown>): void =>
  assertHas([only(given)], expected);

const location = (attributes: string, inner = ''): string =>
  `<constraints><rsc_location ${attributes}>${inner}</rsc_location></constraints>`;

describe('obstacles to a switchover in Pacemaker', () => {
  it('a healthy cluster has no obstacles', () => {
    assert.deepEqual(obstacles(), []);
  });

  it('maintenance mode is reported only once, although it makes every resource unmanaged', () => {
    const found = only({ mon: fixture('crm_mon', 'maintenance.xml') });
    assert.equal(found.kind, 'maintenance');
    assert.equal(found.code, 'pacemaker-maintenance');
  });

  it('these are obstacles: an unmanaged clone, stop-all-resources, and a node in maintenance or standby mode', () => {
    const unmanaged = healthy.replace('unique="false" managed="true"', 'unique="false" managed="false"');
    has({ mon: unmanaged }, { code: 'pacemaker-unmanaged', resource: 'msPostgresql' });
    const stopped = healthy.replace('stop-all-resources="false"', 'stop-all-resources="true"');
    has({ mon: stopped }, { code: 'pacemaker-stops-all' });
    const pg02 = (attribute: string): string =>
      healthy.replace(
        new RegExp(`(<node name="pg02" id="2" online="true"[^>]*?) ${attribute}="false"`),
        `$1 ${attribute}="true"`,
      );
    for (const [attribute, expected] of [
      ['maintenance', { code: 'pacemaker-node-maintenance' }],
      ['standby', { code: 'pacemaker-node-leaving', cause: 'standby' }],
      ['standby_onfail', { code: 'pacemaker-node-leaving', cause: 'standby-onfail' }],
    ] as const) {
      const found = only({ mon: pg02(attribute) });
      assert.deepEqual([found.weight, found.kind, found.subject], ['forbids', 'maintenance', '']);
      assertHas([found], { ...expected, hosts: ['pg02'] });
    }
  });

  /** pg03 with these attributes, and without PostgreSQL. */
  const emptied = (attributes: Readonly<Record<string, boolean>>): string =>
    Object.entries(attributes).reduce(
      (mon, [name, value]) =>
        mon.replace(new RegExp(`(<node name="pg03" id="3"[^>]*? ${name}=)"\\w+"`), `$1"${value}"`),
      healthy.replace('<node name="pg03" id="3" cached="true"/>', ''),
    );

  it('a node in standby mode, or offline, is only away once PostgreSQL is down there', () => {
    for (const [attributes, causes] of [
      [{ standby: true }, ['standby']],
      [{ standby_onfail: true }, ['standby-onfail']],
      [{ online: false }, ['offline']],
      [{ online: false, standby: true }, ['offline', 'standby']],
    ] as const) {
      const found = only({ mon: emptied(attributes) });
      assert.equal(found.weight, 'notice');
      assert.equal(awayAmong([found], 'pg03'), found);
      assert.equal(awayAmong([found], 'pg0'), undefined);
      assertHas([found], { code: 'pacemaker-node-away', causes });
    }
  });

  it('a node that is unclean or joining is not away', () => {
    assert.equal(
      only({ mon: emptied({ online: false, standby: true, unclean: true }) }).kind,
      'unclean-node',
    );
    assert.equal(only({ mon: emptied({ online: false, pending: true }) }).kind, 'pending-action');
  });

  it('the way back names the lock file only for the agent that has it', () => {
    const mon = emptied({ standby: true });
    has({ mon }, { hasLockFile: true });
    const own = mon.replaceAll('ocf:heartbeat:pgsql', 'ocf:pgcm:postgresql');
    has({ mon: own }, { hasLockFile: false });
  });

  it('the maintenance of one node is not taken for an unmanaged resource', () => {
    const mon = healthy
      .replace(/(<node name="pg01" id="1"[^>]*? maintenance=)"false"/, '$1"true"')
      .replace(/(role="Promoted"[^>]*? managed=)"true"/, '$1"false"');
    has({ mon }, { code: 'pacemaker-node-maintenance', hosts: ['pg01'] });
  });

  it('the agent PAF is reported, because pgcm does not support it', () => {
    const found = only({ mon: healthy.replaceAll('ocf:heartbeat:pgsql', 'ocf:heartbeat:pgsqlms') });
    assert.equal(found.kind, 'unsupported-agent');
    assertHas([found], { agent: 'ocf:heartbeat:pgsqlms' });
  });

  it('an unclean node is reported', () => {
    const mon = healthy.replace(
      /(<node name="pg03" id="3" online="true"[^>]*)unclean="false"/,
      '$1unclean="true"',
    );
    const found = only({ mon });
    assert.equal(found.kind, 'unclean-node');
    assert.deepEqual(found.hosts, ['pg03']);
  });

  it('a failed action is reported, with advice about the lock file if the agent uses one', () => {
    const found = only({ mon: fixture('crm_mon', 'moved.xml') });
    assert.equal(found.kind, 'failed-action');
    assertHas([found], {
      hosts: ['pg03'],
      task: 'monitor',
      primitive: 'pgsql',
      at: '2026-11-21 13:05:54Z',
      exit: 'not running',
      status: undefined,
      lockFile: undefined,
    });
    has(
      { mon: fixture('crm_mon', 'moved.xml'), lockFile: '/tmp/PGSQL.lock' },
      { lockFile: '/tmp/PGSQL.lock' },
    );
  });

  it('a failed action of PostgreSQL is reported with its reason, and failed actions of other resources are ignored', () => {
    const failures = (text: string): string =>
      healthy.replace('<status code', `<failures>${text}</failures><status code`);
    const failure = (key: string): string =>
      `<failure op_key="${key}" node="pg01" exitstatus="error" exitreason="disk &lt;full&gt;" exitcode="1" call="7" status="Timed Out" task="start"/>`;
    has(
      { mon: failures(failure('pgsql_start_0')) },
      { hosts: ['pg01'], task: 'start', exit: 'error', status: 'Timed Out', reason: 'disk <full>' },
    );
    assert.deepEqual(obstacles({ mon: failures(failure('fencing_monitor_60000')) }), []);
    assert.deepEqual(obstacles({ mon: failures(failure('pgsql_other_start_0')) }), []);
  });

  it('a blocked instance of the PostgreSQL resource is reported', () => {
    const mon = healthy.replace('role="Promoted" active="true" orphaned="false" blocked="false"', (text) =>
      text.replace('blocked="false"', 'blocked="true"'),
    );
    has({ mon }, { code: 'pacemaker-instance-blocked', hosts: ['pg01'], primitive: 'pgsql' });
  });

  it('a busy controller and a joining node are reported, and a pending monitor action is ignored', () => {
    const moving = fixture('crm_mon', 'moving.xml');
    const controller = parseControllerState(fixture('crmadmin', 'moving.xml'));
    const found = only({ mon: moving, controller });
    assert.equal(found.kind, 'pending-action');
    assertHas([found], { state: 'S_TRANSITION_ENGINE' });
    const marked = healthy.replace('nodes_running_on="1">', 'nodes_running_on="1" pending="Monitoring">');
    assert.notEqual(marked, healthy);
    assert.deepEqual(obstacles({ mon: marked }), []);
    const joining = healthy.replace('pending="false"', 'pending="true"');
    has({ mon: joining }, { code: 'pacemaker-node-joining', hosts: ['pg01'] });
  });

  it('bans and location preferences set by an administrator are reported, unless they have expired', () => {
    assert.deepEqual(
      obstacles({ constraints: operators }).map(({ kind, hosts, values }) => [
        kind,
        hosts,
        values['id'],
        values['role'],
      ]),
      [
        ['ban', ['pg02'], 'cli-ban-msPostgresql-on-pg02', 'Promoted'],
        ['preference', ['pg01'], 'cli-prefer-msPostgresql', 'Promoted'],
        ['preference', ['pg03'], 'operators-choice', 'Promoted'],
      ],
    );
  });

  it('only constraints that could prevent a move of the primary are reported', () => {
    // None of these constraints prevents a move of the primary:
    // - "a" has a finite score.
    // - "b", "e" and "f" are for other resources.
    // - "c" prefers a node for PostgreSQL in general, not for the primary (role Promoted).
    // - "d" bans PostgreSQL from a node that exists only for quorum.
    const harmless = [
      'id="a" rsc="msPostgresql" role="Promoted" node="pg01" score="100"',
      'id="b" rsc="other" role="Promoted" node="pg01" score="INFINITY"',
      'id="c" rsc="msPostgresql" node="pg01" score="INFINITY"',
      'id="d" rsc="msPostgresql" node="arbiter" score="-INFINITY"',
      'id="e" rsc-pattern="^other" role="Promoted" node="pg01" score="INFINITY"',
      'id="f" rsc-pattern="!^msPostgresql$" role="Promoted" node="pg01" score="INFINITY"',
    ];
    for (const one of harmless)
      assert.deepEqual(
        obstacles({ constraints: location(one) }),
        [],
        `this constraint must not be reported: ${one}`,
      );
    const holding = [
      'id="a" rsc="msPostgresql" role="Master" node="pg01" score="1000000"',
      'id="b" rsc-pattern="^msPost" role="Promoted" node="pg01" score="+INFINITY"',
      'id="c" rsc="pgsql" node="pg02" score="-INFINITY"',
      'id="d" rsc="msPostgresql" role="Promoted" node="arbiter" score="-INFINITY"',
      'id="cli-ban-msPostgresql-on-arbiter" rsc="msPostgresql" node="arbiter" score="-INFINITY"',
      'id="f" rsc-pattern="!^other" role="Promoted" node="pg01" score="INFINITY"',
      // JavaScript cannot parse this regular expression, so pgcm assumes that it matches the PostgreSQL resource.
      'id="e" rsc-pattern="[[" role="Promoted" node="pg01" score="INFINITY"',
    ];
    for (const one of holding)
      assert.equal(
        obstacles({ constraints: location(one) }).length,
        1,
        `this constraint must be reported: ${one}`,
      );
  });

  it('a constraint named pgcm-move-ID is reported if ID is not a valid switchover id', () => {
    const one = 'id="pgcm-move-ä" rsc="msPostgresql" role="Promoted" node="pg01" score="INFINITY"';
    assert.equal(only({ constraints: location(one) }).kind, 'preference');
  });
});

describe("the state of Pacemaker's controller", () => {
  const answers = (
    ...states: readonly string[]
  ): { asked: string[][]; get(file: string, args: readonly string[]): Promise<string> } => {
    const left = [...states];
    const asked: string[][] = [];
    return {
      asked,
      get: (file, args) => {
        asked.push([file, ...args]);
        const state = left.length > 1 ? left.shift() : left[0];
        return Promise.resolve(`<pacemaker-result><crmd node_name="pg02" state="${state}" result="ok"/>`);
      },
    };
  };

  it('is polled until the controller is idle or the timeout expires', async () => {
    const short = answers('S_POLICY_ENGINE', 'S_TRANSITION_ENGINE', 'S_IDLE');
    assert.equal(await settledState(short, 'pg02', 5_000, never), 'S_IDLE');
    assert.deepEqual(short.asked[0], ['crmadmin', '--output-as=xml', '--status', 'pg02']);
    assert.equal(await settledState(answers('S_ELECTION'), 'pg02', 200, never), 'S_ELECTION');
  });

  it('is not polled beyond the timeout, even if crmadmin is slow', async () => {
    const busy = answers('S_TRANSITION_ENGINE');
    const slow = { get: (...call: Parameters<typeof busy.get>) => sleep(150).then(() => busy.get(...call)) };
    assert.equal(await settledState(slow, 'pg02', 300, never), 'S_TRANSITION_ENGINE');
    assert.ok(
      busy.asked.length <= 2,
      `crmadmin ran ${busy.asked.length} times for 150 ms each, but the limit is 300 ms`,
    );
  });

  it('cannot be read from output that does not contain a state', () => {
    assert.throws(
      () => parseControllerState(''),
      (e) => hasCode(e, 'invalid-answer'),
    );
    assert.throws(
      () => parseControllerState('error: no DC'),
      (e) => hasCode(e, 'invalid-answer'),
    );
  });
});
