import { stat, writeFile } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { describeError, hasCode, PgcmError } from '../../domain/errors.js';
import type { AppliedOutput, Output, OutputSettings } from '../../domain/routing/output.js';
import type { RouteView } from '../../domain/routing/route-view.js';
import type { Limit, Milliseconds } from '../../domain/time.js';
import { writeConfigFile, type Attributes } from '../../adapters/templates/replace-file.js';
import type { Template } from '../../adapters/templates/template.js';
import { TemplateFile } from '../../adapters/templates/template-file.js';
import { runWithDeadline } from '../../util/time/deadline.js';
import { exec, execOk } from '../../util/exec.js';
import { removeFile } from '../../util/files/folders.js';
import { ifExists } from '../../util/files/if-exists.js';

/** Stands for the path of the generated config file in the user's `check` and `reload` commands. */
export const FILE_PLACEHOLDER = '{file}';

/**
 * An "output" is a config file that pgcm generates from a template for another program, such as HAProxy. When the file
 * changes, pgcm runs a command to reload that program.
 */
export class TemplatedOutput implements Output {
  readonly name: string;
  readonly #options: OutputSettings;
  /**
   * The path of a marker file, which exists while a reload is pending. After a restart, pgcm finds the marker and
   * runs the missed reload.
   */
  readonly #marker: string;
  #template: TemplateFile | undefined;
  #owner: Attributes | undefined;
  /** What the last successful update put in the config file, or undefined if the current content is unknown. */
  #applied: string | undefined;

  constructor(options: OutputSettings) {
    this.name = options.name;
    this.#options = options;
    this.#marker = join(dirname(options.file), `.${basename(options.file)}.pgcm-untold`);
  }

  isCurrent(view: RouteView): boolean {
    return this.#applied !== undefined && this.#applied === this.#template?.template.render(view);
  }

  async apply(view: RouteView, signal: AbortSignal): Promise<AppliedOutput> {
    const { file, owner, mode, timeout } = this.#options;
    const { template, staleTemplate } = await this.#readTemplate(signal);
    const text = template.render(view);
    // Mark the file's content as unknown. If this update fails, the file could contain the old text or the new text.
    this.#applied = undefined;
    const attributes = { ...(this.#owner ??= await findOwner(owner, timeout, signal)), mode };
    // Twice the timeout: once for writing the file, and once for the `check` command.
    const outcome = await runWithDeadline(`writing ${file}`, limitOf(2 * timeout), signal, (within) =>
      writeConfigFile(file, text, within, {
        attributes,
        beforeRename: (temporary) => this.#check(temporary, within),
      }),
    );
    const reloaded = await this.#reload(outcome, signal);
    this.#applied = text;
    return { outcome, reloaded, staleTemplate };
  }

  async #readTemplate(
    signal: AbortSignal,
  ): Promise<{ readonly template: Template; readonly staleTemplate: string | undefined }> {
    const { template: path, timeout, name } = this.#options;
    const staleTemplate = await this.#template?.refresh(signal);
    const option = `the template of output ${name}`;
    this.#template ??= await TemplateFile.open({ path, timeout, option }, signal);
    return { template: this.#template.template, staleTemplate };
  }

  /** Runs the user's `check` command on the new config file, while the old file is still in place. */
  async #check(temporary: string, signal: AbortSignal): Promise<void> {
    const { check, timeout, file, reload } = this.#options;
    try {
      await runCommand(check, temporary, timeout, signal);
    } catch (cause) {
      if (!hasCode(cause, 'unavailable')) throw cause;
      const why = describeError(cause).replaceAll(temporary, file);
      // Do not attach `cause` to the new error. The user would see its text twice, once with the temporary file's name.
      throw new PgcmError(
        'refused',
        `checking the new version of ${file} failed: ${why}; the old file stays in place`,
      );
    }
    if (reload.length > 0) await writeFile(this.#marker, '');
  }

  async #reload(outcome: 'written' | 'unchanged', signal: AbortSignal): Promise<boolean> {
    const { reload, file, timeout } = this.#options;
    if (reload.length === 0 || (outcome === 'unchanged' && !(await ifExists(stat(this.#marker)))))
      return false;
    await runCommand(reload, file, timeout, signal);
    await removeFile(this.#marker);
    return true;
  }
}

async function runCommand(
  command: readonly string[],
  file: string,
  timeout: Milliseconds,
  signal: AbortSignal,
): Promise<void> {
  const [program, ...args] = command.map((part) => part.replaceAll(FILE_PLACEHOLDER, file));
  if (program !== undefined) await execOk(program, args, { timeout: limitOf(timeout), signal });
}

const limitOf = (span: Milliseconds): Limit => ({
  span,
  option: 'the key timeout of this output',
  adapts: false,
  isDerived: true,
});

/**
 * Resolves `USER` or `USER:GROUP` to numeric ids. If `GROUP` is omitted, the config file keeps its current group.
 * @throws PgcmError `unavailable` if there is no such user or group
 */
async function findOwner(text: string, timeout: Milliseconds, signal: AbortSignal): Promise<Attributes> {
  if (text === '') return {};
  const [user = '', group] = text.split(':');
  return {
    uid: await findId('passwd', user, timeout, signal),
    gid: group === undefined ? undefined : await findId('group', group, timeout, signal),
  };
}

/** Looks up a uid or gid with getent, which covers all NSS sources (such as LDAP), not just /etc/passwd. */
async function findId(
  database: 'passwd' | 'group',
  name: string,
  timeout: Milliseconds,
  signal: AbortSignal,
): Promise<number> {
  if (/^\d{1,9}$/.test(name)) return Number(name);
  const { status, stdout } = await exec('getent', [database, name], { timeout, signal });
  const id = stdout.split(':')[2];
  if (status === 0 && id !== undefined && /^\d+$/.test(id)) return Number(id);
  const what = database === 'passwd' ? 'user' : 'group';
  throw new PgcmError('unavailable', `cannot set the owner of the output: this host has no ${what} ${name}`);
}
