import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { status } from '@grpc/grpc-js';
import { hasCode } from '../../src/domain/errors.js';
import { memberFailure } from '../../src/adapters/etcd/client/failure.js';
import type { EtcdConnection } from '../../src/adapters/etcd/client/member.js';
import { EtcdConnections } from '../../src/adapters/etcd/client/members.js';
import { FakeLog } from '../fakes/log.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

const never = new AbortController().signal;
const url = 'http://127.0.0.1:1';
const alive = (): Promise<void> => Promise.resolve();
const members = (timeout: number): EtcdConnections =>
  new EtcdConnections([{ url } as EtcdConnection], timeout, new FakeLog(), () => []);

/** A write that fails `times` times with this error of etcd, and then returns the number of attempts. */
function failing(times: number, details: string): () => Promise<number> {
  let attempts = 0;
  const error = Object.assign(new Error(details), { code: status.UNKNOWN, details });
  return () => (++attempts > times ? Promise.resolve(attempts) : Promise.reject(memberFailure(url, error)));
}

describe('a write that etcd drops while its leader changes', () => {
  it('is sent again, even if it must be applied at most once', async () => {
    assert.equal(await members(30_000).once('put', never, alive, failing(2, 'raft proposal dropped')), 3);
    assert.equal(await members(30_000).repeatable('put', never, failing(2, 'raft proposal dropped')), 3);
  });

  it('is not in doubt if etcd drops every attempt', async () => {
    await assert.rejects(
      members(200).once('put', never, alive, failing(Infinity, 'raft proposal dropped')),
      (error) => hasCode(error, 'unavailable') && error.message.includes('raft proposal dropped'),
    );
  });

  it('differs from a write with any other unknown error, which stays in doubt', async () => {
    await assert.rejects(members(30_000).once('put', never, alive, failing(1, 'surprise')), (error) =>
      hasCode(error, 'in-doubt'),
    );
  });
});
