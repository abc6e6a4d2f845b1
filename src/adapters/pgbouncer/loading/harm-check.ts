import { realpath } from 'node:fs/promises';
import { isAbsolute } from 'node:path';
import { isInList } from '../../../domain/routing/client-names.js';
import type { EndpointName } from '../../../domain/routing/endpoints.js';
import { ownPlaces } from '../endpoints/derive.js';
import { itemsOfFile, withIncluded } from '../ini-file.js';
import { iniItems, type IniItem } from '../ini-syntax.js';
import { ownerOf, whyNotOpened } from './file-access.js';

/** What pgcm's options expect of PgBouncer. An empty text expects nothing. */
export interface BouncerNeeds {
  /** The option pgbouncer-user. */
  readonly admin: string;
  /** The option pgbouncer-users-file. */
  readonly usersFile: string;
  /** The option pgbouncer-hba-file. */
  readonly rulesFile: string;
  /** The certificates and keys that pgcm provides for PgBouncer. */
  readonly ownFiles: readonly string[];
  readonly socketDir: string;
  readonly port: number;
  /** The other PgBouncers, which get their settings from the same template. */
  readonly endpoints: readonly EndpointName[];
  /** Whether pgcm's units run PgBouncer. Otherwise it may have other paths and ports, as in a container. */
  readonly isInstalled: boolean;
  /** Whether PgBouncer sees the same files as pgcm. */
  readonly sharesFiles: boolean;
}

export interface Harm {
  readonly setting: string;
  readonly why: string;
}

type Settings = ReadonlyMap<string, string>;

const WRITTEN = ['logfile', 'pidfile'];
const READ = /^(auth_(|hba_|ident_)file|(client|server)_tls_(key|cert|ca)_file)$/;

/** ProtectSystem and ProtectHome of pgcm-pgbouncer@.service. */
const SHIELDED = /^\/(usr|boot|efi|etc|home|root|run\/user)\//;

/** PgBouncer resets all settings at each heading [pgbouncer]. */
function settingsIn(items: readonly IniItem[]): Map<string, string> {
  let [settings, isMain] = [new Map<string, string>(), false];
  for (const item of items) {
    if (item.kind === 'heading') isMain = item.name === 'pgbouncer';
    if (item.kind === 'heading' && isMain) settings = new Map();
    if (item.kind === 'entry' && isMain) settings.set(item.key, item.value);
  }
  return settings;
}

const isSamePath = async (one: string, other: string): Promise<boolean> =>
  (await realpath(one).catch(() => one)) === (await realpath(other).catch(() => other));

/**
 * Finds settings that PgBouncer would accept, but that would end it, keep it from starting again, shut pgcm out, or turn
 * the access rules off. Only changes are judged, so a proxy always starts with the settings that are in use.
 */
export class HarmCheck {
  readonly #needs: BouncerNeeds;

  constructor(needs: BouncerNeeds) {
    this.#needs = needs;
  }

  /** @param file the file that `ini` would replace */
  async ofIni(ini: string, file: string, signal: AbortSignal): Promise<Harm | undefined> {
    const next = settingsIn(await withIncluded([...iniItems(ini)], file, signal));
    const used = settingsIn(await itemsOfFile(file, signal));
    // A removed setting gets its default. After an %include, it may be in a file that pgcm cannot read.
    if (!iniItems(ini).some(({ kind }) => kind === 'include'))
      for (const name of used.keys()) if (!next.has(name)) next.set(name, '');
    return this.#first(next, used);
  }

  /** @param file the file of the endpoint that these settings would change */
  async ofLocal(local: Settings, file: string, signal: AbortSignal): Promise<Harm | undefined> {
    const used = settingsIn(await itemsOfFile(file, signal));
    // `ownPlaces` overrides these.
    const next = new Map(
      local
        .entries()
        .filter(([name]) => name !== 'listen_port' && !(WRITTEN.includes(name) && used.has(name))),
    );
    return this.#first(next, used);
  }

  async #first(next: Settings, used: Settings): Promise<Harm | undefined> {
    for (const [setting, value] of next) {
      if (value === used.get(setting)) continue;
      const why = (await this.#conflict(setting, value)) ?? (await this.#fileTrouble(setting, value));
      if (why !== undefined) return { setting, why };
    }
    return undefined;
  }

  async #conflict(setting: string, value: string): Promise<string | undefined> {
    const { admin, usersFile, rulesFile, socketDir, port, isInstalled } = this.#needs;
    const mustBe = async (path: string, harm: string): Promise<string | undefined> =>
      !isInstalled || path === '' || (await isSamePath(value, path))
        ? undefined
        : `${setting} must be ${path}, or ${harm}`;
    const rulesOff =
      "PgBouncer would not check the cluster's access rules. To admit clients in your own way, first remove pgbouncer-hba-file from pgcm's configuration, and restart pgcm proxy";
    const lost = 'pgcm could no longer control PgBouncer';
    switch (setting) {
      case 'auth_type':
        return rulesFile === '' || value.toLowerCase() === 'hba'
          ? undefined
          : `auth_type must be hba, or ${rulesOff}`;
      case 'auth_hba_file':
        return mustBe(rulesFile, rulesOff);
      case 'auth_file':
        return mustBe(usersFile, 'PgBouncer would not get the roles and their passwords');
      case 'unix_socket_dir':
        return mustBe(socketDir, lost);
      case 'listen_port':
        return !isInstalled || Number(value || 6432) === port
          ? undefined
          : `listen_port must be ${port}, as the option pgbouncer-port says, or ${lost}`;
      case 'admin_users':
        return !isInstalled || isInList(admin, value)
          ? undefined
          : `admin_users must have ${admin}, or ${lost}`;
      case 'user':
        return !isInstalled || ['', 'postgres'].includes(value)
          ? undefined
          : 'PgBouncer runs as postgres, and would not start again with another user';
      case 'conffile':
        return value === '' ? undefined : 'with conffile, PgBouncer would no longer read the generated file';
      default:
        return undefined;
    }
  }

  async #fileTrouble(setting: string, path: string): Promise<string | undefined> {
    const { socketDir, port, endpoints, isInstalled, sharesFiles } = this.#needs;
    const isWritten = WRITTEN.includes(setting);
    if (path === '' || !sharesFiles || !(isWritten || READ.test(setting))) return undefined;
    // pgcm writes these itself, and may not have done so yet.
    if ([this.#needs.usersFile, this.#needs.rulesFile, ...this.#needs.ownFiles].includes(path))
      return undefined;
    if (!isAbsolute(path)) return isInstalled ? `${setting} must be an absolute path` : undefined;
    const harm = setting === 'logfile' ? 'exit' : 'not work after a restart';
    const refusal = (why: string): string =>
      `PgBouncer could not open its ${setting}, and would ${harm}: ${why}`;
    if (isInstalled && isWritten && endpoints.length > 0 && SHIELDED.test(path))
      return refusal(`pgcm-pgbouncer@.service may not write ${path}`);
    // systemd gives it a socket there, which cannot be opened by its name.
    if (isInstalled && isWritten && /^\/(dev\/(std|fd\/|tty|console)|proc\/)/.test(path))
      return refusal(`${path} is no file. Without a logfile, it logs to the journal`);
    const account = await ownerOf([`${socketDir}/.s.PGSQL.${port}`, ...(isInstalled ? [socketDir] : [])]);
    if (account === undefined) return undefined;
    const ofEndpoints = endpoints.flatMap(
      (name) => (isWritten && ownPlaces(`[pgbouncer]\n${setting} = ${path}`, name, port)[setting]) || [],
    );
    for (const one of [path, ...ofEndpoints.map(String)]) {
      const why = await whyNotOpened(one, isWritten ? 'write' : 'read', account);
      if (why !== undefined) return refusal(why);
    }
    return undefined;
  }
}
