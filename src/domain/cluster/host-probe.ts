import type { Address } from '../address.js';
import type { ListedMember } from './coordination.js';
import type { Milliseconds } from '../time.js';

/**
 * - `answers`: a program accepts connections.
 * - `refuses`: the host is up, but nothing listens on the port.
 * - `silent`: the host or the network is down.
 * - `unknown`: the probe was aborted, or failed for a reason that says nothing about the host.
 */
export type HostAnswer = 'answers' | 'refuses' | 'silent' | 'unknown';

export type HostProbe = (target: HostPorts, within: Milliseconds, signal: AbortSignal) => Promise<HostAnswer>;

export interface HostPorts {
  /** A name would not do: a slow DNS server would look like a silent host. */
  readonly host: Address;
  /** The attempts use these ports in turn. The first answer on any of them counts. */
  readonly ports: readonly number[];
}

/** The failover API comes first, because PostgreSQL starts a process for each connection. */
export function portsOf({ address, api, port }: ListedMember): HostPorts {
  const apiPort = Number(/:(\d+)$/.exec(api)?.[1]);
  return { host: address, ports: [apiPort, port].filter((one) => one > 0 && one < 65_536) };
}

/** How the primary finds out that the host of a standby has died. */
export interface StandbyHostCheck {
  /** The option `silence-timeout`. */
  readonly silence: Milliseconds;
  /** Whether the host of this member answers no probe within this time. Never throws. */
  readonly isSilent: (member: string, within: Milliseconds, signal: AbortSignal) => Promise<boolean>;
}

/** The default of `silence-timeout`. */
export const USUAL_SILENCE: Milliseconds = 500;

/** Standbys probe the primary's host ten times a second, and must be able to miss one answer. */
export const SHORTEST_SILENCE: Milliseconds = 300;

/** By how much `silence-timeout` was raised. The limits that must outlast a paused host grow by as much. */
export function extraSilence(silence: Milliseconds = USUAL_SILENCE): Milliseconds {
  return Math.max(0, silence - USUAL_SILENCE);
}
