import { rowOf, type KindRow } from '../domain/checks/finding-kinds.js';
import { isDueToPlannedWork, type JudgedFinding } from '../domain/checks/verdict.js';
import { answersAsPrimary, mayServeUnseen } from './members.js';
import type { ClusterStatus } from './status.js';
import { hostsOf, seemsLost } from '../domain/checks/causes.js';

/** What somebody who was just woken up asks first. */
export interface FirstAnswers {
  readonly writes: string;
  readonly data: string;
  readonly failover: string;
  /** Whether it is certain that a failover would not work. */
  readonly isFailoverBlocked: boolean;
}

export function firstAnswers(status: ClusterStatus): FirstAnswers {
  const { findings, members } = status;
  const primary = members.find(answersAsPrimary)?.name;
  const serious = findings.filter(({ level, severity }) => level !== 'note' || severity !== 'none');
  const harmOf = ({ kind, subject }: JudgedFinding): KindRow['harms'] => {
    const { status: weight, harms } = rowOf(kind);
    // Without etcd, nobody is confirmed as the primary, but the last one goes on.
    if (kind === 'no-primary' && primary !== undefined) return 'failover';
    if (kind === 'stale-proxy' && seemsLost(subject, findings)) return undefined;
    // On a standby, it would harm clients only after a failover.
    return weight === 'needed' && subject !== primary ? undefined : harms;
  };
  const harming = (what: KindRow['harms']): string =>
    [...new Set(serious.filter((one) => harmOf(one) === what).map(({ kind }) => kind))].join(', ');
  const copies = members.filter(
    ({ syncState, online }) => online !== false && (syncState === 'sync' || syncState === 'quorum'),
  );

  // pgcm has stopped the primary on purpose, and nothing else is amiss.
  const isOutage =
    serious.some((one) => ['no-primary', 'nobody-entitled'].includes(one.kind) && isDueToPlannedWork(one)) &&
    serious.every((one) => one.level === 'note' || isDueToPlannedWork(one));

  function writes(): string {
    if (status.isUpgradePause === true) return 'clients wait for the upgrade';
    if (isOutage) return 'stopped on purpose, for the running job';
    if (harming('writes') === 'no-primary' && mayServeUnseen(members))
      return 'not known: pgcm sees no primary, but a standby still streams';
    if (harming('writes')) return `clients cannot write (${harming('writes')})`;
    if (primary === undefined) return 'not known: no primary answers this host';
    if (harming('clients')) return `clients may be unable to write (${harming('clients')})`;
    return status.proxies === undefined
      ? `${primary} accepts writes, but the proxies are not known`
      : 'clients can write';
  }

  function data(): string {
    if (harming('data')) return `at risk (${harming('data')})`;
    if (isOutage || status.isUpgradePause === true) return 'the running job looks after it';
    if (serious.some(({ kind }) => kind === 'nobody-entitled'))
      return 'at risk: no running member has every commit';
    if (primary === undefined) return 'not known';
    return copies.length === 0
      ? `at risk: a new commit may be only on ${primary}`
      : `commits are on ${primary} and on a synchronous standby`;
  }

  const losesMajority = primary !== undefined && status.losesMajority === true;
  const blocker = harming('failover') || (losesMajority ? 'etcd would lose its majority' : '');

  function failover(): string {
    if (isOutage) return 'none is due while the job runs';
    if (blocker !== '') return `would not work (${blocker})`;
    if (primary === undefined) return harming('writes') ? 'has not happened' : 'not known';
    const isAway = (one: JudgedFinding): boolean =>
      isDueToPlannedWork(one) && members.some(({ name }) => name === one.subject && name !== primary);
    const down = serious.flatMap((one) =>
      ['member-down', 'replay-blocked'].includes(one.kind) || isAway(one) ? hostsOf(one) : [],
    );
    const isHarmless = (one: JudgedFinding): boolean =>
      one.level === 'note' ||
      one.kind === 'backup' ||
      harmOf(one) === 'spare' ||
      (one.subject !== '' && hostsOf(one).every((host) => down.includes(host)));
    const hasSuccessor = copies.some(({ name }) => !down.includes(hostsOf({ subject: name })[0] ?? name));
    return hasSuccessor && serious.every(isHarmless) ? 'should work' : 'may not work';
  }

  return {
    writes: writes(),
    data: data(),
    failover: failover(),
    isFailoverBlocked: blocker !== '' && !isOutage,
  };
}
