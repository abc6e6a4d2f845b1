import assert from 'node:assert/strict';
import { afterEach, beforeEach, describe, it } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { isClosed, outcomeOf } from '../../src/adapters/postgres/process/admission.js';
import { parseAddress } from '../../src/domain/address.js';
import { causeOfError, causeOfFault } from '../../src/adapters/postgres/process/error-causes.js';
import type { AccessCause } from '../../src/domain/checks/server-access.js';
import type { LoginOutcome } from '../../src/domain/checks/serving.js';
import type { MemberReport } from '../../src/domain/cluster/coordination.js';
import { LoginCheck } from '../../src/member/observe/login-check.js';
import { LoginComparison } from '../../src/member/decide/login-comparison.js';
import { ServingCheck, type ServingCheckOptions } from '../../src/member/observe/serving-check.js';
import { FakeLog } from '../fakes/log.js';
import { useVirtualTime } from '../support/virtual-time.js';
import { uncoded } from '../../src/domain/problems/problem.js';
import { failedLogins } from '../../src/domain/problems/members/reports.js';

useVirtualTime({ limit: 400_000 });

const HANG = 10_000;

it('only known signs count as damage, or as lost shared memory', () => {
  for (const [state, message, cause] of [
    ['XX001', 'ungültige Seite in Block 0 von Relation base/5/1259', 'damaged'],
    ['XX002', 'Index »pg_class_oid_index« enthält unerwartete Nullseite', 'damaged'],
    ['XX000', 'Relation-Mapping-Datei »global/pg_filenode.map« enthält ungültige Daten', 'damaged'],
    ['58P01', 'konnte Datei »base/5/1259« nicht öffnen', 'damaged'],
    ['58P01', 'konnte Shared-Memory-Segment »/PostgreSQL.123« nicht öffnen', 'lost-memory'],
    ['XX000', 'could not open critical system index 2662', 'damaged'],
    ['53100', 'could not resize shared memory segment "/PostgreSQL.123"', 'faulty'],
    ['58P01', 'could not open file "pg_tblspc/16400/PG_15/5/1259"', 'faulty'],
    ['58P01', 'could not access file "/opt/base/plugin"', 'faulty'],
    ['42501', 'could not open file "global/1262": Permission denied', 'faulty'],
    ['XX000', 'a bug', 'faulty'],
    ['22023', 'invalid value for parameter "TimeZone"', 'faulty'],
  ] as const)
    assert.equal(causeOfFault(state, message), cause, message);
});

it('the cause of an error does not depend on its language', () => {
  for (const [state, fields, cause] of [
    ['XX000', {}, 'faulty'],
    ['58P01', {}, 'faulty'],
    ['22023', {}, 'faulty'],
    ['42501', { message: 'konnte Datei »global/1262« nicht öffnen' }, 'faulty'],
    ['42501', { message: 'keine Berechtigung für Datenbank »base«' }, 'refused'],
    ['3D000', { detail: 'Das Unterverzeichnis »base/5« fehlt.' }, 'faulty'],
    ['3D000', {}, 'refused'],
    ['28P01', {}, 'refused'],
    ['23505', { where: 'PL/pgSQL-Funktion on_login() Zeile 3' }, 'refused'],
    ['53200', {}, 'exhausted'],
    ['53200', { hint: 'Sie müssen möglicherweise max_locks_per_transaction erhöhen.' }, 'lock-table'],
    ['54000', { hint: 'Halten Sie den Postmaster an und führen Sie VACUUM aus.' }, 'no-ids'],
    ['54000', { message: 'Feldgröße überschreitet erlaubtes Maximum' }, 'faulty'],
    ['53300', {}, 'full'],
    ['57014', {}, 'lock'],
  ] as const)
    assert.equal(causeOfError(state, fields), cause, `${state} ${JSON.stringify(fields)}`);
});

it("nor does the meaning of psql's errors, of which the second comes from an attempt without TLS", () => {
  const noRule = 'FATAL:  kein pg_hba.conf-Eintrag für Host »10.0.0.2«';
  for (const [attempts, closed, outcome] of [
    [[noRule, noRule], true, 'unknown'],
    [['SSL error: unexpected eof while reading', noRule], true, 'fails'],
    [['FATAL:  Passwort-Authentifizierung fehlgeschlagen', noRule], false, 'fails'],
    [['ВАЖНО:  извините, уже слишком много клиентов', noRule], false, 'fails'],
    [['server sent an error response during SSL exchange'], false, 'fails'],
    [['fe_sendauth: no password supplied'], false, 'unknown'],
    [['timeout expired'], false, 'unknown'],
  ] as const) {
    const error = attempts.map((one) => `connection to server at "::1", port 5432 failed: ${one}\n`).join('');
    assert.deepEqual([isClosed(error), outcomeOf(error)], [closed, outcome], error);
  }
});

describe('a primary at which logins fail', () => {
  const standby: MemberReport = {
    ...{ name: 'pg02', state: 'standby', primaryOf: 0, streams: true, record: 3, doing: '' },
    ...{
      position: 0n,
      asks: 0,
      answers: 0,
      admission: { timeline: 3, recheck: 0, refusal: undefined, reaches: [] },
    },
  };
  let world: {
    cause: AccessCause | undefined;
    pg01: LoginOutcome;
    pg02: LoginOutcome;
    primary: string;
    maintenance: boolean;
    standby: MemberReport;
  };
  let comparison: LoginComparison;
  let serving: ServingCheck;
  let stop: () => Promise<unknown>;

  const shared: ServingCheckOptions['shared'] = {
    move: undefined,
    report: (name) => (name === 'pg02' ? world.standby : undefined),
    upstream: (name) => ({ name, address: parseAddress('10.0.0.2'), port: 5432 }),
    get trusted() {
      const entitled = new Map(['pg01', 'pg02'].map((name) => [name, 0n]));
      return {
        system: '7',
        counter: 5,
        primary: world.primary,
        timeline: 3,
        claim: undefined,
        highest: 3,
        entitled,
      };
    },
    get maintenance() {
      return world.maintenance;
    },
    get coordination() {
      return { members: [], moves: [], maintenance: false, reports: [world.standby] };
    },
  };

  beforeEach(async () => {
    world = { cause: undefined, pg01: 'fails', pg02: 'works', primary: 'pg01', maintenance: false, standby };
    const common = {
      member: 'pg01',
      shared,
      hang: HANG,
      isPrimary: () => true,
      onChange: () => serving.wake(),
    };
    const unused = (): never => assert.fail();
    comparison = new LoginComparison({
      ...common,
      probes: { tryLogin: ({ name }) => Promise.resolve(name === 'pg01' ? world.pg01 : world.pg02) },
    });
    const logins = new LoginCheck({
      ...common,
      comparison,
      probes: {
        login: (_limit, signal) => setTimeout(50, world.cause && { cause: world.cause }, { signal }),
        isFrozen: () => Promise.resolve(false),
        endOrphans: () => Promise.resolve(),
        explain: unused,
      },
    });
    serving = new ServingCheck({
      ...{ ...common, logins, log: new FakeLog(), answers: () => true, probes: { admits: unused } },
      clients: { hasNewLogin: unused, endProbes: unused, waitingCommits: unused },
    });
    const end = new AbortController();
    const running = Promise.all([logins.run(end.signal), serving.run(end.signal)]);
    stop = () => (end.abort(), running);
    await setTimeout(100);
  });
  afterEach(() => stop());

  const givesUpWithin = async (limit: number): Promise<boolean> => {
    for (let waited = 0; waited < limit && !serving.cannotServe; waited += 500) await setTimeout(500);
    return serving.cannotServe;
  };

  for (const cause of ['faulty', 'lost-memory', 'damaged', 'exhausted'] as const)
    it(`offers its role after hang-timeout (${cause}), and carries on if nobody takes it`, async () => {
      world.cause = cause;
      assert.equal(await givesUpWithin(HANG), false);
      assert.equal(await givesUpWithin(7_000), true);
      assert.deepEqual(serving.unserved, failedLogins({ cause }));
      await setTimeout(21_000);
      assert.equal(serving.cannotServe, false);
      assert.deepEqual(serving.unserved, failedLogins({ cause }, 'not-taken'));
    });

  for (const cause of ['lock', 'lock-table', 'full', 'overload', 'refused', 'closed', 'silent'] as const)
    it(`keeps its role although its idle successor admits logins (${cause})`, async () => {
      world.cause = cause;
      assert.equal(await givesUpWithin(3 * HANG), false);
    });

  for (const [what, change, why] of [
    ['the successor fails too', { pg02: 'fails' }, 'successor-fails'],
    ['the successor is out of reach', { pg02: 'unknown' }, 'successor-fails'],
    ['the successor is unfit', { standby: { ...standby, unfit: uncoded('no') } }, 'no-successor'],
    ['maintenance mode is on', { maintenance: true }, 'maintenance'],
    ["only pgcm's role has the error", { pg01: 'works' }, undefined],
    ['a rule prevents the comparison', { pg01: 'unknown' }, undefined],
  ] as const)
    it(`keeps its role if ${what}`, async () => {
      world = { ...world, cause: 'faulty', ...change };
      assert.equal(await givesUpWithin(3 * HANG), false);
      assert.deepEqual(serving.unserved, why && failedLogins({ cause: 'faulty' }, why));
    });

  it('keeps its role if a login works now and then', async () => {
    for (let round = 0; round < 5; round += 1) {
      world.cause = 'exhausted';
      assert.equal(await givesUpWithin(HANG - 1_000), false);
      world.cause = undefined;
      await setTimeout(1_200);
    }
  });

  it('waits five minutes if the shortage has followed the role', async () => {
    world = {
      ...world,
      primary: 'pg02',
      standby: { ...standby, unserved: failedLogins({ cause: 'exhausted', detail: 'no fork' }) },
    };
    comparison.seeReports();
    world = { ...world, primary: 'pg01', standby, cause: 'exhausted' };
    assert.equal(await givesUpWithin(300_000), false);
    assert.equal(serving.unserved?.values['obstacle'], 'exhausted-by-load');
    assert.equal(await givesUpWithin(2 * HANG), true);
  });

  it('keeps its last standby entitled, even before the regular login has met the fault', async () => {
    world.cause = 'faulty';
    assert.equal(serving.keepsLastStandby(), true);
    world.standby = { ...standby, admission: { timeline: 3, recheck: 1, refusal: undefined, reaches: [] } };
    assert.equal(await givesUpWithin(2 * HANG), true);
    assert.equal(serving.keepsLastStandby(), true);
  });
});
