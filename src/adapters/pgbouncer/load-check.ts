import { PgcmError } from '../../domain/errors.js';
import type { Template } from '../templates/template.js';
import { sampleViews } from '../templates/template-names.js';
import type { Dialect } from './dialect.js';
import { dialectOf, problemOfIni, type IniProblem, type Speaker } from './ini-check.js';
import type { Harm, HarmCheck } from './loading/harm-check.js';

/** Checks that PgBouncer can load and survive what a template generates, in every state of the cluster. */
export class LoadCheck {
  readonly #readers: readonly Speaker[];
  readonly #templateFile: string;
  readonly #configFile: string;
  readonly #harms: HarmCheck | undefined;
  readonly #complete = new WeakSet<Template>();

  constructor(readers: readonly Speaker[], templateFile: string, configFile: string, harms?: HarmCheck) {
    this.#harms = harms;
    this.#readers = readers;
    this.#templateFile = templateFile;
    this.#configFile = configFile;
  }

  /** False if only the syntax was checked, because no PgBouncer has told its settings. Then call `vet` again later. */
  isComplete(template: Template): boolean {
    return this.#complete.has(template);
  }

  /** @throws PgcmError `bad-template` */
  async vet(template: Template, source: string, signal: AbortSignal): Promise<void> {
    const dialect = await dialectOf(this.#readers, signal);
    for (const text of resultsOf(template, dialect)) {
      const problem = await problemOfIni(text, { dialect, file: this.#configFile, signal });
      if (problem !== undefined) throw this.#error(problem, source);
      const harm = await this.#harms?.ofIni(text, this.#configFile, signal);
      if (harm !== undefined) throw this.#refusal(harm, source);
    }
    if (dialect !== undefined) this.#complete.add(template);
  }

  #refusal({ setting, why }: Harm, source: string): PgcmError {
    const at = source.split('\n').findLastIndex((line) => line.split('=')[0]?.trim() === setting);
    return new PgcmError('bad-template', `${this.#templateFile}${at < 0 ? '' : `:${at + 1}`}: ${why}`);
  }

  #error({ why, item }: IniProblem, source: string): PgcmError {
    const line = item && lineIn(source, item.text);
    const generated = item && line === undefined ? `line ${item.line} of ` : '';
    const place = `${this.#templateFile}${line === undefined ? '' : `:${line}`}`;
    return new PgcmError(
      'bad-template',
      `${place}: PgBouncer could not load ${generated}the generated file: ${why}`,
    );
  }
}

/** Settings that an old PgBouncer lacks may stand under {{#if PreparedStatements}}. */
function resultsOf(template: Template, dialect: Dialect | undefined): ReadonlySet<string> {
  const abilities = dialect?.defaults.has('max_prepared_statements') === true ? [false, true] : [false];
  return new Set(
    abilities.flatMap((preparedStatements) =>
      [...sampleViews()].map((view) => template.render({ ...view, preparedStatements })),
    ),
  );
}

/** The line of the template that has generated this line, if only one can have done so. */
function lineIn(source: string, generated: string): number | undefined {
  const found = source.split('\n').flatMap((line, at) => {
    const [start = '', rest] = line.split('{{', 2);
    const fits = rest === undefined ? line === generated : start.trim() !== '' && generated.startsWith(start);
    return fits ? [at + 1] : [];
  });
  return found.length === 1 ? found[0] : undefined;
}
