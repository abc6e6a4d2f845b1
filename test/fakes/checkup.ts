import type { Checkup, ServerCheckup, Slot } from '../../src/domain/checks/checkup.js';
import type { MemberReport } from '../../src/domain/cluster/coordination.js';

export const MEGABYTE = 1_024 ** 2;

/** The checkup of a healthy member. */
export function checkupWith(server: Partial<ServerCheckup> = {}, more: Partial<Checkup> = {}): Checkup {
  return {
    build: 'b1',
    runsPostgres: true,
    options: [{ name: 'sync-mode', value: 'async' }],
    disks: [{ holds: 'data', path: '/data', free: 5_000 * MEGABYTE, size: 10_000 * MEGABYTE }],
    spool: undefined,
    failure: undefined,
    supplies: [],
    leftovers: [],
    dataOrigin: 'sound',
    standbyUser: 'replicator',
    receiverError: undefined,
    server: {
      ...{ configErrors: [], pendingRestart: [], settings: [], uncompared: [], weakCommits: [] },
      ...{ readOnly: false, commitsWait: undefined, replayPaused: false, archive: undefined },
      ...{ replays: [], slots: [], denied: [], accessRules: [], logins: [], sessionUses: [], keptState: [] },
      configured: [],
      ...{ md5Roles: [], unservedRoles: [], fullDatabases: [] },
      checksumFailures: [],
      blockers: [],
      replayBlockers: [],
      missingHugePages: 0,
      ...{ idAges: [], horizonHolders: [], clients: [] },
      connections: { used: 10, total: 500, reserved: 3 },
      ...server,
    },
    ...more,
  };
}

export function slotWith(name: string, parts: Partial<Slot> = {}): Slot {
  return {
    name,
    logical: false,
    active: false,
    synced: false,
    copied: false,
    xminAge: 0,
    retained: 0,
    oversized: false,
    holder: undefined,
    ...parts,
  };
}

/** The report of a member of a healthy cluster whose primary is pg01. */
export function memberReport(name: string, parts: Partial<MemberReport> = {}): MemberReport {
  const isPrimary = name === 'pg01';
  return {
    ...{ name, state: isPrimary ? 'primary' : 'standby', primaryOf: isPrimary ? 1 : 0, streams: !isPrimary },
    ...{ record: 1, position: 0n, asks: 0, answers: 0, doing: '' },
    ...parts,
  };
}
