import type { PauseScope } from '../../domain/routing/bouncer.js';
import type { BouncerConfig, PrimaryDatabases, WrittenConfig } from '../../domain/routing/bouncer-config.js';
import { PgcmError } from '../../domain/errors.js';
import type { RouteView } from '../../domain/routing/route-view.js';
import type { Limit } from '../../domain/time.js';
import type { Template } from '../templates/template.js';
import { TemplateFile } from '../templates/template-file.js';
import { sampleView, sampleViews } from '../templates/template-names.js';
import type { BouncerAbilities } from './abilities.js';
import { withDetour } from './detour.js';
import type { Dialect } from './dialect.js';
import { withPrimaryOnly } from './endpoints/primary-only.js';
import { withVerifiableHosts } from './endpoints/read-only-hosts.js';
import { outlastingSilence } from './endpoints/silence-limits.js';
import { leadsTo, withoutHost } from './ini.js';
import { dialectOf, type Speaker } from './ini-check.js';
import { LoadCheck } from './load-check.js';
import type { HarmCheck } from './loading/harm-check.js';
import { directWriter, type IniWriter } from './loading/ini-writer.js';
import { withSiteCopy, type SiteCopy, type SiteCopyVersion } from './loading/site-copy.js';
import { NO_POOLS, poolsIn, withMode, withPools, withValues, type KnownPools } from './pools/pool-lines.js';
import type { LaneFile } from './relayed/lane-file.js';
import type { Values } from '../../domain/operations/spec.js';
import { LARGE_FILE, readUserBytes } from '../../util/files/user-file.js';
import { untilChanged } from '../../util/tasks/remembered.js';

export interface PgBouncerIniOptions {
  /** The path from the option `pgbouncer-config-file`. */
  readonly configFile: string;
  /** The path from the option `pgbouncer-config-template-file`. */
  readonly templateFile: string;
  /** The time limit for reading the template, and for writing pgbouncer.ini. */
  readonly timeout: Limit;
  readonly abilities?: Pick<BouncerAbilities, 'preparedStatements'> &
    Partial<Pick<BouncerAbilities, 'sizesRoles' | 'isSince124'>>;
  /** With it, `pool-mode` applies, and sessions go through the relay. */
  readonly laneFile?: LaneFile | undefined;
  /** The PgBouncers that read the file. If this is set, a template is invalid unless they can load its result. */
  readonly readers?: readonly Speaker[];
  /** With `readers`, a template is also invalid if this finds a harm. */
  readonly harms?: HarmCheck | undefined;
  /** See `withPrimaryOnly`. */
  readonly refusesStandbys?: boolean;
  readonly writer?: IniWriter | undefined;
  readonly siteCopy?: Pick<SiteCopy, 'version'> | undefined;
}

/** The file pgbouncer.ini. `write` creates it from the administrator's template and the address of the primary. */
export class PgBouncerIni implements BouncerConfig {
  readonly name: string;
  readonly #options: PgBouncerIniOptions;
  readonly #file: TemplateFile;
  readonly #check: LoadCheck | undefined;
  /** The content of pgbouncer.ini, or undefined if it is not known. */
  #text: string | undefined;
  #leads: PrimaryDatabases | undefined;
  /** Serializes the calls to `write`. */
  #queue: Promise<unknown> = Promise.resolve();
  #pools: KnownPools = NO_POOLS;
  readonly #sample = untilChanged((template: Template, values: Values): string =>
    withPools(template.render(sampleView()), withValues(NO_POOLS, values)),
  );
  readonly #render = untilChanged(
    (
      template: Template,
      view: RouteView,
      site: SiteCopyVersion | undefined,
      pools: KnownPools,
      isSince124: boolean,
    ): string => {
      const own = withDetour(withVerifiableHosts(withSiteCopy(template.render(view), site)), view, this.name);
      const ini = this.#options.laneFile
        ? withMode(withPools(own, pools), isSince124)
        : withPools(own, pools);
      const guarded = this.#options.refusesStandbys === true ? withPrimaryOnly(ini, view.host) : ini;
      return outlastingSilence(guarded, view.silenceTimeout);
    },
  );

  private constructor(options: PgBouncerIniOptions, file: TemplateFile, check: LoadCheck | undefined) {
    this.name = options.configFile;
    this.#options = options;
    this.#file = file;
    this.#check = check;
  }

  /** @throws PgcmError `bad-template` */
  static async open(options: PgBouncerIniOptions, signal: AbortSignal): Promise<PgBouncerIni> {
    const { templateFile: path, configFile, timeout, readers } = options;
    const check = readers && new LoadCheck(readers, path, configFile, options.harms);
    const vet = async (template: Template, text: string, on: AbortSignal): Promise<void> => {
      checkTemplate(template, path);
      await check?.vet(template, text, on);
    };
    const template = { path, timeout, option: 'pgbouncer-config-template-file', vet };
    const ini = new PgBouncerIni(options, await TemplateFile.open(template, signal), check);
    // The file is missing on a new host. A write reports any other trouble with it.
    const earlier = await readUserBytes(configFile, { limit: LARGE_FILE, timeout, signal }).then(
      String,
      () => '',
    );
    ini.#pools = poolsIn(earlier);
    return ini;
  }

  /** What the last `write` has written. */
  get text(): string | undefined {
    return this.#text;
  }

  get harms(): HarmCheck | undefined {
    return this.#options.harms;
  }

  /** The next `write` uses these values of the spec. */
  usePools(values: Values): void {
    this.#pools = withValues(this.#pools, values);
  }

  /** The text for a made-up cluster, which is the same on hosts with the same template. */
  sample(): string {
    return this.#sample(this.#file.template, this.#pools.values);
  }

  get follows(): PauseScope {
    return this.#leads === undefined ? guessScope(this.#file.template) : scopeOf([this.#leads]);
  }

  /** The text without the relay. */
  render(view: RouteView): string {
    const preparedStatements = this.#options.abilities?.preparedStatements === 'on';
    return this.#render(
      this.#file.template,
      { ...view, preparedStatements },
      this.#options.siteCopy?.version,
      { ...this.#pools, sizesRoles: this.#options.abilities?.sizesRoles ?? false },
      this.#options.abilities?.isSince124 ?? false,
    );
  }

  isCurrent(view: RouteView): boolean {
    if (this.#check?.isComplete(this.#file.template) === false) return false;
    const direct = this.render(view);
    return (
      this.#text === (this.#options.laneFile?.render(direct, view, { hosts: [view.host] }).text ?? direct)
    );
  }

  /** What the running PgBouncer understands. Undefined if it does not answer. */
  dialect(signal: AbortSignal): Promise<Dialect | undefined> {
    return dialectOf(this.#options.readers ?? [], signal);
  }

  write(view: RouteView, signal: AbortSignal): Promise<WrittenConfig> {
    const write = this.#queue.then(() => this.#write(view, signal));
    this.#queue = write.catch(() => undefined);
    return write;
  }

  async #write(view: RouteView, signal: AbortSignal): Promise<WrittenConfig> {
    const { timeout, writer = directWriter(this.name, timeout) } = this.#options;
    const staleTemplate = await writer.refresh(() => this.#file.refresh(signal));
    const { template, text: source } = this.#file;
    if (this.#check?.isComplete(template) === false) await this.#check.vet(template, source, signal);
    const direct = this.render(view);
    checkHosts(direct, this.#options.templateFile);
    const text = (await this.#options.laneFile?.plan(direct, view, { hosts: [view.host] }, signal)) ?? direct;
    this.#text = undefined;
    const outcome = await writer.write(text, signal);
    const leads = leadsTo(direct, view.host, view.detour?.to?.host);
    this.#text = text;
    this.#leads = leads;
    return { outcome, leads, staleTemplate };
  }
}

/** @throws PgcmError `bad-template` */
function checkTemplate(template: Template, file: string): void {
  if (!template.usesHost) {
    const why = 'the template does not use {{.Host}}, so no database would point to the primary';
    throw new PgcmError('bad-template', `${file}:1:1: ${why}`);
  }
  for (const text of new Set([...sampleViews()].map((view) => template.render(view)))) checkHosts(text, file);
}

/** @throws PgcmError `bad-template` */
function checkHosts(text: string, file: string): void {
  const [database] = withoutHost(text);
  if (database === undefined) return;
  const why =
    `the database ${database} can end up with an empty host=, for example while no standby is healthy. ` +
    'Put the line of this database between {{#if NAME}} and {{/if}}. NAME is the template variable in that line, for ' +
    'example Replicas';
  throw new PgcmError('bad-template', `${file}: ${why}`);
}

/**
 * Guesses from the template which databases might point to the primary. The guess is needed only between the start of
 * pgcm and its first write of pgbouncer.ini. A database that normally points to a standby can fall back to the primary
 * when there is no standby. So the guess includes such databases too.
 */
function guessScope(template: Template): PauseScope {
  const { host, members } = sampleView();
  const primary = members.filter((member) => member.address === host);
  const views = [...sampleViews(), sampleView({ sync: undefined, standbys: [], replicas: primary })];
  const texts = new Set(views.map((view) => template.render(view)));
  return scopeOf([...texts].map((text) => leadsTo(text, host)));
}

function scopeOf(all: readonly PrimaryDatabases[]): PauseScope {
  if (all.some(({ otherwise }) => otherwise !== undefined)) return 'all';
  const names = new Set(all.flatMap(({ databases }) => [...databases.keys()]));
  // If no database in pgbouncer.ini points to the primary, the primary's databases are probably in an %include file.
  // pgcm does not read included files, so it cannot tell which databases to pause. It pauses all of them.
  return names.size === 0 ? 'all' : [...names];
}
