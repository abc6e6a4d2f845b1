import type { KnownPast } from '../../../src/domain/replication/known-past.js';
import type { MemberWal } from '../../../src/domain/replication/own-wal.js';
import type { Installation } from './postgres-server.js';
import { askOnce, type Login } from './postgres-sessions.js';
import { positionOf, type WalRecord } from './postgres.js';

const pasts = new WeakMap<Installation, KnownPast>();

/** Every record of the fake's WAL counts as a commit. */
export function ownWalOf(own: Installation, login: Login): MemberWal {
  const upTo = (timeline: number): readonly WalRecord[] =>
    own.data?.wal.filter((record) => record.timeline <= timeline) ?? [];
  const endOf = (timeline: number) =>
    login.world.current.sleep(20).then(() => positionOf(upTo(timeline).length));
  return {
    timeline: () => Promise.resolve(own.data?.last.timeline ?? 0),
    endOf,
    reachOf: endOf,
    async offer({ timeline }) {
      await login.world.current.sleep(20);
      return own.data?.last.timeline === timeline ? positionOf(own.data.last.end) : 0n;
    },
    hasRecordIn: ({ first, fork, received }) =>
      Promise.resolve(upTo(first).some(({ end }) => positionOf(end) > fork && positionOf(end) <= received)),
    flushedOn: ({ address }, timeline, signal) =>
      askOnce(
        { ...login, address },
        ({ inRecovery, data: { last } }) =>
          !inRecovery && last.timeline === timeline ? positionOf(last.end) : undefined,
        signal,
      ),
    async commitsMissingOn({ address }, timeline, signal) {
      const data = await askOnce({ ...login, address }, (server) => server.data, signal);
      const count = upTo(timeline).filter((record) => !data.has(record)).length;
      return { name: own.host.name, count, first: undefined, last: undefined, doubt: '' };
    },
    provenRun: {
      read: () => Promise.resolve(own.provenRun),
      write: (run) => Promise.resolve(void (own.provenRun = run)),
    },
    hasRestoreCommand: () => Promise.resolve(false),
    earlierData: { isMarked: () => Promise.resolve(false), unmark: () => Promise.resolve() },
    // Nobody is promoted by hand here, so no timeline has a twin.
    past: {
      read: () => Promise.resolve(pasts.get(own)),
      write: (past) => login.world.current.flush(4).then(() => void pasts.set(own, past)),
      hasStandbySignal: () => Promise.resolve(true),
      compare: ({ address }, _since, _mustCount, signal) =>
        askOnce({ ...login, address }, () => ({}), signal),
      isTwinOf: () => Promise.resolve(false),
      isolate: () => Promise.reject(new Error('a timeline number was used twice')),
    },
    kept: {
      read: () => Promise.resolve(own.kept),
      write: (kept) => login.world.current.flush(4).then(() => void (own.kept = kept)),
    },
  };
}
