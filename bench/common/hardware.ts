/** The simulated hardware, which is the same for pgcm, its peers, and PostgreSQL alone. */
import { totalmem } from 'node:os';
import type { DiskHealth } from '../../playground/hardware.js';
import { sharedBuffersFor } from '../../src/domain/operations/sizing.js';

export type DiskSpeed = Extract<DiskHealth, { readonly kind: 'ok' | 'cloud' | 'slow' }>;

export const fullSpeed: DiskSpeed = { kind: 'ok' };
export const cloudSyncMs = 1;

/** @param speed is undefined for disks in memory */
export function flushMsOf(speed: DiskSpeed | undefined): number {
  if (speed?.kind === 'slow') return speed.flushMs;
  return speed?.kind === 'cloud' ? cloudSyncMs : 0;
}

const hosts = 4;

/** What `pgcm init` would choose if each host saw only its share of this machine's memory. */
export const sharedBuffers: string = sharedBuffersFor(totalmem() / hosts);
