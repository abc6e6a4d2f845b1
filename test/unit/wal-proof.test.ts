import assert from 'node:assert/strict';
import { it } from 'node:test';
import { WalProof } from '../../src/member/observe/wal/proof.js';
import { FakeOwnWal } from '../fakes/own-wal.js';

for (const [position, isProven] of [
  [0x2ffn, false],
  [0x300n, true],
] as const)
  it(`after a planned stop at 0/300, a return with 0/${position.toString(16)} is ${isProven ? 'a' : 'no'} proof`, async () => {
    const shared = { trusted: undefined, hearsEtcd: true, upstream: () => undefined };
    const proof = new WalProof({ member: 'pg02', shared, wal: new FakeOwnWal(), onChange: () => undefined });
    const see = (run: string, at: bigint): Promise<void> =>
      proof.see({ run, position: at, isConfirmed: false, streams: false });
    for (const at of [0x100n, 0x300n]) await see('first', at);
    proof.expectStop();
    await see('second', position);
    assert.equal(proof.isProven, isProven);
  });
