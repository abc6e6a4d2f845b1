import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { Topology } from '../../src/domain/cluster/topology.js';
import { wantedPrimary } from '../../src/member/publish/decision.js';
import { healthyTopology, member } from '../fakes/manager.js';

const promoted = { promotedHere: true };
const asBefore = { promotedHere: false };

/** Returns the cluster manager's view during a failover from pg01 to pg02, while no member is the primary. */
function between(pg01: Parameters<typeof member>[1]): Topology {
  return {
    quorum: true,
    primary: { kind: 'none', why: 'nobody is promoted' },
    members: [member('pg01', pg01), member('pg02', { syncState: 'sync' }), member('pg03')],
  };
}

describe('the primary address that pgcm publishes in etcd', () => {
  it('is the address of the primary that the cluster manager shows', () => {
    const wanted = wantedPrimary(healthyTopology(), 'pg03', asBefore);
    assert.deepEqual(wanted, { kind: 'primary', name: 'pg01', early: false });
  });

  it('does not change if there is no quorum, no primary, or more than one primary', () => {
    const healthy = healthyTopology();
    assert.equal(wantedPrimary({ ...healthy, quorum: false }, 'pg01', promoted).kind, 'keep');
    assert.equal(wantedPrimary(between({ role: 'standby' }), 'pg02', asBefore).kind, 'keep');
    const two: Topology = { ...healthy, primary: { kind: 'several', names: ['pg01', 'pg02'] } };
    assert.equal(wantedPrimary(two, 'pg02', promoted).kind, 'keep');
  });

  it('changes to a newly promoted node as soon as the old primary is demoted or known to be down', () => {
    const early = { kind: 'primary', name: 'pg02', early: true };
    assert.deepEqual(wantedPrimary(between({ role: 'standby' }), 'pg02', promoted), early);
    assert.deepEqual(wantedPrimary(between({ role: 'stopped' }), 'pg02', promoted), early);
    assert.deepEqual(wantedPrimary(between({ role: 'unknown', online: false }), 'pg02', promoted), early);
  });

  it('does not change to a newly promoted node while another member might still be a primary', () => {
    assert.equal(
      wantedPrimary(between({ role: 'unknown', online: false, unclean: true }), 'pg02', promoted).kind,
      'keep',
    );
    assert.equal(wantedPrimary(between({ role: 'unknown', online: true }), 'pg02', promoted).kind, 'keep');
  });
});
