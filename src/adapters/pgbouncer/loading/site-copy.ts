import { createHash } from 'node:crypto';
import { ifExists } from '../../../util/files/if-exists.js';
import { LARGE_FILE, readUserBytes } from '../../../util/files/user-file.js';
import type { Chore } from '../../../util/tasks/chores.js';
import { commonRounds } from '../../../util/tasks/rounds.js';
import { linesOf, withSettings } from '../endpoints/derive.js';

export interface SiteCopyVersion {
  /** The file with the key and the chain. */
  readonly path: string;
  readonly digest: string;
}

/** The proxy's view of the copy that `pgcm renew` makes of the site's certificate for clients. */
export class SiteCopy implements Chore {
  readonly name = 'certificate for clients';
  /** Undefined if the site has no such certificate. */
  version: SiteCopyVersion | undefined;

  constructor(
    readonly files: { readonly siteCert: string; readonly sitePair: string },
    readonly every = commonRounds.certificates,
  ) {}

  async look(signal: AbortSignal): Promise<void> {
    const { siteCert, sitePair: path } = this.files;
    try {
      const chain = await ifExists(readUserBytes(siteCert, { limit: LARGE_FILE, signal }));
      this.version = chain && { path, digest: createHash('sha256').update(chain).digest('hex') };
    } catch {
      // A failing disk is no reason to show clients another certificate.
    }
  }
}

/** The digest makes a renewal a change of the text, which the proxy loads like any other. */
export function withSiteCopy(ini: string, version: SiteCopyVersion | undefined): string {
  // A template may have this section in an included file. It must still get its routes.
  if (version === undefined || !linesOf(ini).some(({ section }) => section === 'pgbouncer')) return ini;
  const settings = { client_tls_cert_file: version.path, client_tls_key_file: version.path };
  return withSettings(ini, settings, `The copy of client-tls-cert, version ${version.digest}.`);
}
