import assert from 'node:assert/strict';
import { beforeEach, describe, it } from 'node:test';
import { parseAddress } from '../../src/domain/address.js';
import type { Topology } from '../../src/domain/cluster/topology.js';
import type { ClusterView } from '../../src/domain/cluster/cluster.js';
import type { HealthAnswer } from '../../src/domain/checks/health.js';
import type { RouteReading } from '../../src/domain/stores.js';
import { monotonic } from '../../src/util/time/clock.js';
import type { BouncerReading } from '../../src/member/observe/bouncer-watch.js';
import { NodeAnswers } from '../../src/member/api/node-answers.js';
import type { ReplicaReading, RoleReading } from '../../src/member/observe/postgres-monitor.js';
import { healthyTopology, member, viewOf } from '../fakes/manager.js';

const MEGABYTE = 1_048_576;

/** What pg01 knows in a healthy cluster. The route, which is the published address of the primary, points to pg01. */
class Knowledge {
  reading: RoleReading = { kind: 'answered', inRecovery: false, at: monotonic() };
  replicaNews: ReplicaReading = { kind: 'unknown', why: 'PostgreSQL was not a standby at the last check' };
  bouncerNews: BouncerReading = { kind: 'asked', problems: [] };
  published: RouteReading | undefined = leadsTo('10.77.0.11');
  localName: string | undefined = 'pg01';
  look: Topology | undefined = healthyTopology();
  lookAge = 0;
  isConfirmed = false;

  answers(): NodeAnswers {
    const lookUpTo = (age: number): ClusterView | undefined =>
      this.look && this.lookAge <= age ? viewOf(this.look) : undefined;
    return new NodeAnswers({
      postgres: { role: this.reading, replication: this.replicaNews },
      bouncers: { reading: this.bouncerNews },
      publisher: {
        ...{ published: this.published, localName: this.localName, isConfirmed: this.isConfirmed },
      },
      cluster: { recent: lookUpTo, known: (name) => parseAddress(`10.77.0.1${name.slice(-1)}`) },
    });
  }

  /** Makes this node a standby with the given name and lag. */
  become(name: string, lag: number | undefined = 0): void {
    this.localName = name;
    this.reading = { kind: 'answered', inRecovery: true, at: monotonic() };
    this.replicaNews = { kind: 'known', replication: { receiving: true, lag }, at: monotonic() };
  }
}

function leadsTo(address: string): RouteReading {
  return { kind: 'route', route: { address: parseAddress(address), revision: 7n } };
}

function isNo(answer: HealthAnswer, why: RegExp): void {
  assert.equal(answer.ok, false, `the check must fail, but it succeeds: ${answer.text}`);
  assert.match(answer.text, why);
}

function isYes(answer: HealthAnswer, text: RegExp): void {
  assert.equal(answer.ok, true, `the check must succeed, but it fails: ${answer.text}`);
  assert.match(answer.text, text);
}

describe('the health checks for a load balancer', () => {
  let known: Knowledge;
  beforeEach(() => (known = new Knowledge()));

  it('/primary succeeds on a node with quorum if all sources (route, PostgreSQL, cluster manager) say it is the primary', () => {
    isYes(known.answers().primary(), /10\.77\.0\.11, published with revision 7/);
    isYes(known.answers().readOnly(MEGABYTE), /primary at/);
    isNo(known.answers().replica(MEGABYTE), /not in recovery/);
    isNo(known.answers().sync(MEGABYTE), /not in recovery/);
  });

  it('/primary fails on an old primary that is still running, if the route points to another node', () => {
    known.published = leadsTo('10.77.0.12');
    isNo(known.answers().primary(), /points to 10\.77\.0\.12, not to 10\.77\.0\.11/);
    isNo(known.answers().readOnly(MEGABYTE), /points to 10\.77\.0\.12.*not a usable replica/);
  });

  it('/primary fails if the cluster manager shows another primary, even if a stale route still points here', () => {
    known.look = { ...healthyTopology(), primary: { kind: 'one', name: 'pg02' } };
    isNo(known.answers().primary(), /cluster manager's primary is pg02/);
    known.look = { ...healthyTopology(), primary: { kind: 'several', names: ['pg01', 'pg02'] } };
    isNo(known.answers().primary(), /several primaries: pg01, pg02/);
  });

  it('a node without quorum does not count as the primary, even if PostgreSQL accepts writes', () => {
    known.look = { ...healthyTopology(), quorum: false };
    isNo(known.answers().primary(), /no quorum/);
    isNo(known.answers().ready(), /no quorum/);
  });

  it('/primary succeeds once the route points to this node, even if the cluster manager shows no primary yet', () => {
    known.look = { ...healthyTopology(), primary: { kind: 'none', why: 'nobody is promoted' } };
    isYes(known.answers().primary(), /primary at/);
  });

  it('after etcd confirms a promotion, /primary succeeds even if the cluster manager still shows the old primary', () => {
    known.look = { ...healthyTopology(), primary: { kind: 'one', name: 'pg02' } };
    known.isConfirmed = true;
    isYes(known.answers().primary(), /primary at/);
    known.look = { ...known.look, quorum: false };
    isNo(known.answers().primary(), /no quorum/);
  });

  it('the checks fail if the last answer from PostgreSQL or the cluster manager is more than 2 s old', () => {
    known.lookAge = 2_001;
    isNo(known.answers().primary(), /cluster manager did not answer in the last 2s/);
    known.lookAge = 1_900;
    isYes(known.answers().primary(), /primary at/);
    known.reading = { kind: 'answered', inRecovery: false, at: monotonic() - 2_100 };
    isNo(known.answers().primary(), /PostgreSQL last answered [\d.]+s ago/);
    known.become('pg02');
    known.replicaNews = { kind: 'known', replication: { receiving: true, lag: 0 }, at: monotonic() - 3_000 };
    isNo(known.answers().replica(MEGABYTE), /last reported its replication state [\d.]+s ago/);
  });

  it('the checks fail if PostgreSQL does not answer, or if no route is known', () => {
    known.reading = { kind: 'never-asked' };
    isNo(known.answers().primary(), /was not asked yet/);
    known.reading = { kind: 'silent', why: 'nothing listens there' };
    isNo(known.answers().primary(), /does not answer: nothing listens there/);
    isNo(known.answers().replica(MEGABYTE), /does not answer: nothing listens there/);
    known = new Knowledge();
    known.published = { kind: 'missing', revision: 0n };
    isNo(known.answers().primary(), /no route is published/);
    isNo(known.answers().ready(), /no primary is published/);
    known.published = undefined;
    isNo(known.answers().primary(), /no route is published/);
    isNo(known.answers().ready(), /etcd has not sent/);
  });

  it('/replica succeeds on a standby if it receives WAL and its lag is within the limit', () => {
    known.become('pg03', 2 * MEGABYTE);
    isYes(known.answers().replica(2 * MEGABYTE), /2097152 bytes behind/);
    isNo(known.answers().replica(MEGABYTE), /2097152 bytes behind \(the limit is 1MB\)/);
    isYes(known.answers().readOnly(2 * MEGABYTE), /a standby/);
    isNo(known.answers().primary(), /in recovery/);
    isNo(known.answers().readOnly(MEGABYTE), /^not the primary \(.*not a usable replica \(/);
  });

  it('/replica fails on a standby if it receives no WAL, or if its lag is not known', () => {
    known.become('pg02');
    known.replicaNews = { kind: 'known', replication: { receiving: false, lag: 0 }, at: monotonic() };
    isNo(known.answers().replica(MEGABYTE), /receives no WAL/);
    known.become('pg02', undefined);
    known.replicaNews = { kind: 'known', replication: { receiving: true, lag: undefined }, at: monotonic() };
    isNo(known.answers().replica(MEGABYTE), /whose lag is not known yet/);
    known.replicaNews = { kind: 'unknown', why: 'GRANT pg_monitor TO postgres-user' };
    isNo(known.answers().replica(MEGABYTE), /not known whether .* receives WAL: GRANT pg_monitor/);
  });

  it('/sync succeeds only on the synchronous standby, and only if /replica succeeds too', () => {
    known.become('pg02');
    isYes(known.answers().sync(MEGABYTE), /the synchronous standby/);
    known.become('pg02', 2 * MEGABYTE);
    isNo(known.answers().sync(MEGABYTE), /the limit is 1MB/);
    known.become('pg03');
    isNo(known.answers().sync(MEGABYTE), /the cluster manager reports the state potential/);
    known.become('pg04');
    known.look = { ...healthyTopology(), members: [member('pg01')] };
    isNo(known.answers().sync(MEGABYTE), /the cluster manager reports the state unknown/);
  });

  it('a node is ready if its PgBouncers answer, and if it knows the address of the primary', () => {
    known.become('pg03');
    isYes(known.answers().ready(), /10\.77\.0\.11/);
    known.bouncerNews = { kind: 'asked', problems: ['PgBouncer at /run/a: nothing listens there'] };
    isNo(known.answers().ready(), /nothing listens there/);
    known.bouncerNews = { kind: 'unknown' };
    isNo(known.answers().ready(), /not asked yet/);
  });
});
