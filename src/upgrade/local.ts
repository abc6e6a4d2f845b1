import { rename, rm, stat } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import type { Coordination } from '../domain/coordination.js';
import type { Entitlement } from '../domain/entitlement.js';
import { describeError, hasCode, PgcmError } from '../domain/errors.js';
import { events } from '../domain/events.js';
import type { Log } from '../domain/log.js';
import type { Operation, UpgradeTaskKind } from '../domain/operation.js';
import type { OldPrimary, Server } from '../domain/server.js';
import { configurationOf, EMPTY_SPEC } from '../domain/spec.js';
import type { BundlePart, Upgraded, UpgradeFindings } from '../domain/upgrade.js';
import { checkSettings } from '../postgres/server/check-settings.js';
import { syncFolder } from '../postgres/server/files.js';
import { formerVersions, outerFoldersBeside, UPGRADE_FOLDERS } from '../postgres/server/kept-data.js';
import type { ServerOptions } from '../postgres/server/options.js';
import { deleteData } from '../postgres/server/outer-folders.js';
import { saveConfiguration } from '../postgres/server/own-configuration.js';
import { markFinished, markUnfinished } from '../postgres/server/state-files.js';
import { ifExists } from '../util/if-exists.js';
import { afterwards, analyseRoughly } from './afterwards.js';
import { fetchFile, readPart, requireFinalCheckpoint } from './bundle.js';
import { convertFromBundle, convertPrimary, convertStandby, READY } from './convert.js';
import { CONTROL, DISABLED_CONTROL, foldersOf, systemIn, versionIn } from './folders.js';
import { rehearse } from './rehearsal.js';
import { survey } from './survey.js';
import { Tools } from './tools.js';

export interface UpgradeParts {
  readonly server: Pick<Server, 'stop' | 'replacing'> & { readonly oldPrimary: Pick<OldPrimary, 'shutDown'> };
  /** Reads from the bundle of the member with this failover API. */
  readonly readPart: (api: string, part: BundlePart, signal: AbortSignal) => Promise<Buffer | undefined>;
  readonly log: Log;
}

/** From this version on, pg_upgrade keeps the planner's statistics. */
const KEEPS_STATISTICS = 18;

const exists = async (path: string): Promise<boolean> => (await ifExists(stat(path))) !== undefined;

/** All that a member does for a major upgrade. This code is loaded only for one. */
export class LocalUpgrade {
  readonly #options: ServerOptions;
  readonly #parts: UpgradeParts;

  constructor(options: ServerOptions, parts: UpgradeParts) {
    this.#options = options;
    this.#parts = parts;
  }

  async readPart(part: BundlePart): Promise<Buffer | undefined> {
    return readPart((await foldersOf(this.#options)).bundle, part);
  }

  async carryOut(
    kind: UpgradeTaskKind,
    operation: Operation,
    known: Coordination,
    signal: AbortSignal,
  ): Promise<UpgradeFindings> {
    const tools = await this.#tools(signal);
    const { version = 0 } = operation.upgrade ?? {};
    const isPrimary = operation.from === this.#options.member;
    switch (kind) {
      case 'survey':
        await this.tidy();
        return survey(tools, { version, isPrimary, hasBackups: known.spec?.backup?.isOn === true });
      case 'rehearse':
        return { predicted: await rehearse(tools, version) };
      case 'stage':
        if (isPrimary) await tools.initdb(version, tools.folders.staged);
        await tools.ask('CHECKPOINT');
        await tools.check('sync', ['--file-system', tools.folders.data]);
        return {};
      case 'convert':
        return this.#parts.server.replacing(() => this.#convert(tools, operation, known), signal);
      case 'warm':
        if (version < KEEPS_STATISTICS) await analyseRoughly(tools);
        return {};
      case 'analyse':
        return afterwards(tools);
      case 'vouch':
        await requireFinalCheckpoint(tools, known.spec?.upgraded?.former ?? { system: '', checkpoint: '' });
        await this.#requireKnownSettings(known, signal);
        return {};
      case 'forget':
        for (const folder of await formerVersions(this.#options)) await this.#drop(folder);
        await rm(tools.folders.bundle, { recursive: true, force: true });
        return {};
    }
  }

  /** Settings can change after the upgrade, and the reserve gets them all before it starts. */
  async #requireKnownSettings({ spec = EMPTY_SPEC }: Coordination, signal: AbortSignal): Promise<void> {
    const options = this.#options;
    try {
      await checkSettings(options, configurationOf(spec, options.member).settings, signal);
    } catch (error) {
      if (!hasCode(error, 'refused')) throw error;
      const advice = 'Change that first, with pgcm config set or pgcm config unset';
      throw new PgcmError(
        'refused',
        `the old version rejects the present settings: ${error.message}. ${advice}`,
      );
    }
  }

  async #convert(
    tools: Tools,
    { id, from, spared }: Operation,
    { members }: Coordination,
  ): Promise<UpgradeFindings> {
    const [{ member }, { server }] = [this.#options, this.#parts];
    const bundle = join(tools.folders.bundle, id);
    if (from === member) return convertPrimary(tools, bundle, server.oldPrimary);
    const api = members.find(({ name }) => name === from)?.api ?? '';
    const read = (name: BundlePart['name'], offset: number): Promise<Buffer | undefined> =>
      this.#parts.readPart(api, { upgrade: id, name, offset }, tools.signal);
    await convertStandby(tools, bundle, { server, read, isReserve: spared === member });
    return {};
  }

  /** Removes what an upgrade has left that ended before its pause. */
  async tidy(): Promise<void> {
    const tools = await this.#tools(new AbortController().signal);
    const { rehearsal, staged, work } = tools.folders;
    await tools.killAll(rehearsal, join(rehearsal, 'old'), join(rehearsal, 'new'), staged);
    await this.#drop(staged);
    for (const folder of [rehearsal, work]) await rm(folder, { recursive: true, force: true });
  }

  /**
   * Gives the member the data that the record names, or none. It can be repeated after a crash at any point. Call this
   * only after the last chance for a commit, and never on a reserve.
   */
  async settle(record: Entitlement, known: Coordination, signal: AbortSignal): Promise<void> {
    const tools = await this.#tools(signal);
    const { data, staged, bundle } = tools.folders;
    const { server } = this.#parts;
    await tools.killAll(staged);
    const own = await systemIn(data);
    if (own === record.system) {
      await ifExists(rename(join(data, DISABLED_CONTROL), join(data, CONTROL)));
      await syncFolder(join(data, 'global'));
      await markFinished(this.#options);
      await rm(join(data, READY), { force: true });
      if (known.spec?.upgraded === undefined) await rm(bundle, { recursive: true, force: true });
      return this.tidy();
    }
    await server.stop('immediate', signal);
    const isReady = async (): Promise<boolean> =>
      (await exists(join(staged, READY))) && (await systemIn(staged)) === record.system;
    const { upgraded } = known.spec ?? {};
    if (!(await isReady()) && upgraded?.system === record.system && own === upgraded.former.system)
      await this.#catchUp(tools, upgraded, known);
    await markUnfinished(this.#options, 'copy');
    if (own !== undefined) {
      await saveConfiguration(this.#options);
      const aside = `${data}${UPGRADE_FOLDERS.former}${await versionIn(data)}-${own}`;
      await this.#drop(aside);
      await rename(data, aside);
    }
    if (await isReady()) {
      await rename(staged, data);
      await syncFolder(dirname(data));
      await markFinished(this.#options);
      await rm(join(data, READY));
    }
    await this.tidy();
  }

  /** The reserve links its files as the other standbys did. If that fails, it copies all data instead. */
  async #catchUp(tools: Tools, { id, former }: Upgraded, { members }: Coordination): Promise<void> {
    const bundle = join(tools.folders.bundle, id);
    let error = 'no other member has the files of the upgrade';
    for (const { api } of members.filter(({ name }) => name !== this.#options.member)) {
      const fetch = (name: BundlePart['name']): Promise<boolean> =>
        fetchFile(bundle, name, (offset) =>
          this.#parts.readPart(api, { upgrade: id, name, offset }, tools.signal),
        );
      try {
        if (!(await fetch('linked.json')) || !(await fetch('files.tar.gz'))) continue;
        await convertFromBundle(tools, bundle, former);
        return;
      } catch (thrown) {
        tools.signal.throwIfAborted();
        error = describeError(thrown);
      }
    }
    this.#parts.log.warn(
      events.nativeCopy,
      { error },
      'this member cannot link its files for the new version, and copies all data',
    );
  }

  async #drop(folder: string): Promise<void> {
    await deleteData(folder, await outerFoldersBeside(this.#options, folder));
    await rm(folder, { recursive: true, force: true });
  }

  async #tools(signal: AbortSignal): Promise<Tools> {
    return new Tools(this.#options, await foldersOf(this.#options), signal);
  }
}
