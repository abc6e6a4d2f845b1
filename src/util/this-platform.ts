import { readFileSync } from 'node:fs';
import { env } from 'node:process';
import type { Platform } from '../domain/platform/platform.js';
import { platformOf } from '../domain/platform/platforms.js';
import { unlessThrown } from './outcomes.js';

/** As for systemd's own tools, the variable names another file. */
const osRelease = env['SYSTEMD_OS_RELEASE'] ?? '/etc/os-release';

/** The platform of this host. */
export const platform: Platform = platformOf(unlessThrown(() => readFileSync(osRelease, 'utf8')) ?? '');
