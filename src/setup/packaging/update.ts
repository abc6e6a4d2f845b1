import { hostname } from 'node:os';
import { readSecrets } from '../certificates/cluster-secrets.js';
import { configured } from '../programs/postmaster.js';
import type { Step } from '../steps.js';
import type { System } from '../system.js';
import { hasOpenRule, OPEN_RULE } from '../takeover/own-lines.js';
import { packagedServer } from './local.js';

/** The part of `pgcm update-setup` for the PostgreSQL of a database host that an earlier release has set up. */
export const guardStep = (system: System, note: (text: string) => void): Step => ({
  what: 'keep the services and packages of the system from stopping or removing PostgreSQL',
  run: async () => {
    const secrets = await readSecrets(system);
    if (secrets === undefined) return;
    await packagedServer.guard(system, secrets);
    // A host that has not copied the data yet has no such file.
    const file = await configured(system, secrets, 'hba_file').catch(() => undefined);
    if (file === undefined || !hasOpenRule((await system.read(file)) ?? '')) return;
    note(
      `Warning: an earlier pgcm init --existing has added this line to ${file} on ${hostname()}: ${OPEN_RULE}\n` +
        'It admits every role with a password, and through PgBouncer from any address. pgcm leaves it, because your clients may need it. ' +
        'See "Take over an existing server" in docs/install.md.',
    );
  },
});
