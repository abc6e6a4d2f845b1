import type { HoldPoint } from './hold.js';

/**
 * Each test case kills or freezes one process (the victim) in one step of a switchover. These lists contain all
 * victims, signals and steps.
 */

export const victims = [
  'command',
  'supervise-old',
  'supervise-target',
  'supervise-third',
  'proxy-app',
  'bouncer-app',
  'etcd-leader',
  'etcd-member',
] as const;
export type Victim = (typeof victims)[number];

export const signals = ['SIGKILL', 'SIGSTOP'] as const;
export type FaultSignal = (typeof signals)[number];

export const stepNames = [
  'check',
  'lock',
  'checkpoint',
  'catch-up',
  'pause',
  'migrate',
  'release',
  'unmigrate',
  'rejoin',
  'protect',
  'verify',
  'unlock',
] as const;
export type StepName = (typeof stepNames)[number];

export interface FaultCase {
  readonly name: string;
  readonly victim: Victim;
  readonly signal: FaultSignal;
  readonly step: StepName;
}

/**
 * The test sends the signal at the most dangerous moment of each step. For example:
 * - Step `lock`: after `pgcm failover` has taken the lock.
 * - Step `pause`: after all proxies have confirmed the pause.
 * - Step `migrate`: after the cluster manager has accepted the request to move the primary.
 */
export const holdPointOf: Readonly<Record<StepName, HoldPoint>> = {
  check: 'begin',
  lock: 'end',
  checkpoint: 'begin',
  'catch-up': 'begin',
  pause: 'end',
  migrate: 'answer',
  release: 'begin',
  unmigrate: 'begin',
  rejoin: 'begin',
  protect: 'begin',
  verify: 'begin',
  unlock: 'begin',
};

export function faultCase(victim: Victim, signal: FaultSignal, step: StepName): FaultCase {
  return { name: `${victim} ${signal} ${step}`, victim, signal, step };
}

export const allCases: readonly FaultCase[] = victims.flatMap((victim) =>
  signals.flatMap((signal) => stepNames.map((step) => faultCase(victim, signal, step))),
);

/**
 * The acceptance tests run only the cases in this list. Every victim has a SIGKILL case and a SIGSTOP case. Every step
 * occurs at least once.
 */
export const subset: readonly FaultCase[] = [
  faultCase('command', 'SIGKILL', 'migrate'),
  faultCase('command', 'SIGSTOP', 'pause'),
  faultCase('supervise-old', 'SIGKILL', 'checkpoint'),
  faultCase('supervise-old', 'SIGSTOP', 'rejoin'),
  faultCase('supervise-target', 'SIGKILL', 'pause'),
  faultCase('supervise-target', 'SIGSTOP', 'migrate'),
  faultCase('supervise-third', 'SIGKILL', 'unmigrate'),
  faultCase('supervise-third', 'SIGSTOP', 'check'),
  faultCase('proxy-app', 'SIGKILL', 'lock'),
  faultCase('proxy-app', 'SIGSTOP', 'release'),
  faultCase('bouncer-app', 'SIGKILL', 'pause'),
  faultCase('bouncer-app', 'SIGSTOP', 'checkpoint'),
  faultCase('etcd-leader', 'SIGKILL', 'migrate'),
  faultCase('etcd-leader', 'SIGSTOP', 'lock'),
  faultCase('etcd-member', 'SIGKILL', 'unlock'),
  faultCase('etcd-member', 'SIGSTOP', 'release'),
  faultCase('supervise-old', 'SIGKILL', 'catch-up'),
  faultCase('supervise-target', 'SIGKILL', 'protect'),
  faultCase('proxy-app', 'SIGKILL', 'verify'),
  // `pgcm failover` dies after the primary has moved, but before it tells the proxies to resume their clients.
  faultCase('command', 'SIGKILL', 'release'),
];

/** A native cluster also runs these cases, in which the fault comes while the old primary is shutting down. */
export const handoverSubset: readonly FaultCase[] = [
  faultCase('command', 'SIGKILL', 'migrate'),
  faultCase('supervise-old', 'SIGKILL', 'migrate'),
  faultCase('supervise-target', 'SIGKILL', 'migrate'),
];

/** The cases of `subset` that run on Pacemaker, because its part in these steps differs from a native cluster's. */
export function needsPacemaker({ step }: FaultCase): boolean {
  return step === 'migrate' || step === 'rejoin';
}
