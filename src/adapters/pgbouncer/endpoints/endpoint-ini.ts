import { dirname, join } from 'node:path';
import type { WrittenConfig } from '../../../domain/routing/bouncer-config.js';
import type { EndpointConfig, EndpointName } from '../../../domain/routing/endpoints.js';
import { PgcmError } from '../../../domain/errors.js';
import type { RouteView } from '../../../domain/routing/route-view.js';
import type { Limit, Milliseconds } from '../../../domain/time.js';
import { templateText } from '../../templates/template-text.js';
import { monotonic } from '../../../util/time/clock.js';
import { ifExists } from '../../../util/files/if-exists.js';
import { LARGE_FILE, readUserBytes } from '../../../util/files/user-file.js';
import type { BouncerAbilities } from '../abilities.js';
import { settingProblem } from '../dialect.js';
import { leadsTo } from '../ini.js';
import { directWriter, type IniWriter } from '../loading/ini-writer.js';
import type { PgBouncerIni } from '../pgbouncer-ini.js';
import { poolRulesOf } from '../../../domain/operations/spec-pools.js';
import { poolsIn, tlsSettings } from '../pools/pool-lines.js';
import type { LaneFile, LaneLines } from '../relayed/lane-file.js';
import { linesOf, ownPlaces, settingsOf, withSettings, type BouncerSettings } from './derive.js';
import { untilChanged } from '../../../util/tasks/remembered.js';
import { proxyRounds } from '../../../util/tasks/rounds.js';
import { nextBeat } from '../../../util/time/beat.js';

export interface Derivation {
  /** The text of pgbouncer.ini. */
  readonly ini: string;
  readonly view: RouteView;
  /** Whether PgBouncer is 1.21 or later. An older one does not start with a setting that it does not know. */
  readonly isRecent: boolean;
  /** The settings in NAME.local.ini. */
  readonly local?: BouncerSettings;
  /** Whether the endpoint has a lane of the relay. */
  readonly hasLane?: boolean;
}

export interface Derived {
  readonly ini: string;
  /** The site can change these in the file NAME.local.ini. */
  readonly defaults: BouncerSettings;
  readonly fixed: BouncerSettings;
  /** The address by which pgcm recognises that PgBouncer has read the file. */
  readonly address: string;
  readonly lines?: LaneLines;
}

export interface EndpointIniOptions {
  readonly endpoint: EndpointName;
  readonly port: number;
  readonly derive: (from: Derivation) => Derived;
  readonly pooled: Pick<PgBouncerIni, 'name' | 'render'> & Partial<Pick<PgBouncerIni, 'dialect' | 'harms'>>;
  readonly abilities: Pick<BouncerAbilities, 'isRecent'>;
  readonly timeout: Limit;
  readonly laneFile?: LaneFile | undefined;
  readonly writerOf?: (path: string) => IniWriter | undefined;
}

/**
 * The file session.ini or read-only.ini, beside pgbouncer.ini. It is derived from the same template, so that a site's
 * databases and rules for logins apply to all endpoints.
 */
export class EndpointIni implements EndpointConfig {
  readonly name: string;
  readonly #options: EndpointIniOptions;
  readonly #localFile: string;
  readonly #writer: IniWriter;
  #text: string | undefined;
  #local: BouncerSettings = {};
  #lookAt: Milliseconds | undefined;
  /** The local settings, as JSON, that PgBouncer is known to accept. */
  #accepted = '{}';

  constructor(options: EndpointIniOptions) {
    const folder = dirname(options.pooled.name);
    this.name = join(folder, `${options.endpoint}.ini`);
    this.#localFile = join(folder, `${options.endpoint}.local.ini`);
    this.#options = options;
    this.#writer = options.writerOf?.(this.name) ?? directWriter(this.name, options.timeout);
  }

  /** What the last `write` has written. */
  get text(): string | undefined {
    return this.#text;
  }

  async isCurrent(view: RouteView, signal: AbortSignal): Promise<boolean> {
    if (this.#lookAt === undefined || monotonic() >= this.#lookAt)
      await this.#writer.refresh(() => this.#look(signal));
    const { ini, lines } = this.#derive(view);
    return this.#text === (this.#options.laneFile?.render(ini, view, lines).text ?? ini);
  }

  async write(view: RouteView, signal: AbortSignal): Promise<Pick<WrittenConfig, 'outcome' | 'leads'>> {
    if (this.#lookAt === undefined) await this.#look(signal).catch(() => undefined);
    const { ini, address, lines } = this.#derive(view);
    const text = (await this.#options.laneFile?.plan(ini, view, lines, signal)) ?? ini;
    this.#text = undefined;
    const outcome = await this.#writer.write(text, signal);
    this.#text = text;
    return { outcome, leads: leadsTo(ini, address, view.detour?.to?.host) };
  }

  #derive(view: RouteView): Required<Pick<Derived, 'ini' | 'address' | 'lines'>> {
    const { pooled, abilities, laneFile } = this.#options;
    return this.#deriveFrom({
      ini: pooled.render(view),
      view,
      isRecent: abilities.isRecent,
      local: this.#local,
      hasLane: laneFile !== undefined,
    });
  }

  readonly #deriveFrom = untilChanged((from: Parameters<EndpointIniOptions['derive']>[0]) => {
    const { endpoint, port, derive } = this.#options;
    const { ini, defaults, fixed, address, lines = { hosts: [address] } } = derive(from);
    const rules = poolRulesOf(poolsIn(ini).values);
    const ofCluster = {
      ...(rules.tls === 'require' && tlsSettings(rules, { ...settingsOf(ini), ...from.local })),
      ...(endpoint === 'session' && rules.sessions !== undefined && { max_client_conn: rules.sessions }),
    };
    const settings = {
      ...defaults,
      ...from.local,
      ...ofCluster,
      ...fixed,
      ...ownPlaces(ini, endpoint, port),
    };
    const header = `; Written by pgcm proxy. Put settings for this endpoint alone into ${this.#localFile}.\n`;
    return { ini: header + withSettings(ini, settings), address, lines };
  });

  /** @throws PgcmError if NAME.local.ini is unusable. Its last usable settings stay in force. */
  async #look(signal: AbortSignal): Promise<void> {
    const local = await readLocal(this.#localFile, this.#options.timeout, signal);
    const isNew = JSON.stringify(local) !== this.#accepted;
    const dialect = isNew ? await this.#options.pooled.dialect?.(signal) : undefined;
    for (const [name, value] of Object.entries(local)) {
      const why = settingProblem(name, String(value), dialect);
      if (why !== undefined) throw new PgcmError('bad-template', `${this.#localFile}: ${why}`);
    }
    const texts = new Map(Object.entries(local).map(([name, value]) => [name, String(value)]));
    const harm = isNew ? await this.#options.pooled.harms?.ofLocal(texts, this.name, signal) : undefined;
    if (harm !== undefined) throw new PgcmError('bad-template', `${this.#localFile}: ${harm.why}`);
    if (dialect !== undefined) this.#accepted = JSON.stringify(local);
    this.#local = local;
    this.#lookAt = nextBeat(proxyRounds.localSettings);
  }
}

async function readLocal(path: string, timeout: Limit, signal: AbortSignal): Promise<BouncerSettings> {
  const bytes = await ifExists(readUserBytes(path, { limit: LARGE_FILE, timeout, signal }));
  const entries = linesOf(bytes === undefined ? '' : templateText(bytes, path)).flatMap(
    ({ section, text: line, entry }, at) => {
      const isSetting = section === '' || section === 'pgbouncer';
      if (isSetting && entry !== undefined) return [[entry.key, entry.value] as const];
      if (isSetting && /^\s*([;#[]|$)/.test(line)) return [];
      const why = 'this file can only contain settings of the section [pgbouncer], as NAME = VALUE';
      throw new PgcmError('bad-template', `${path}:${at + 1}: ${why}`);
    },
  );
  return Object.fromEntries(entries);
}
