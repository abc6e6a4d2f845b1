import { existsSync } from 'node:fs';
import { env } from 'node:process';

/** The folder that systemd keeps in memory for this unit, or ''. */
export const runtimeFolder = (): string => env['RUNTIME_DIRECTORY']?.split(':')[0] ?? '';

/** systemd/pgcm-proxy.service sets this mark. It names one run of the unit, so a leftover misleads no later stop. */
export const isRestarting = (): boolean => existsSync(`/run/pgcm/restart.${env['INVOCATION_ID'] ?? ''}`);
