import { describeError, PgcmError } from '../../../domain/errors.js';
import { marked } from '../../../domain/checks/server-text.js';
import type {
  Checked,
  Configuration,
  Configurator,
  RestartFacts,
  Values,
} from '../../../domain/operations/spec.js';
import { isSealed } from '../../../domain/operations/spec-secrets.js';
import { openText } from '../../../util/crypto/sealed-text.js';
import type { ServerOptions } from '../options.js';

/** Decrypts the values of the spec just before they reach PostgreSQL's files. */

type Holder = Pick<ServerOptions, 'member' | 'keys'>;

/** @throws PgcmError `refused` if this member has no key for a value */
export async function openedValues(holder: Holder, values: Values): Promise<Values> {
  const entries = Object.entries(values).map(async ([name, value]) => [
    name,
    await opened(holder, name, value),
  ]);
  return Object.fromEntries(await Promise.all(entries)) as Values;
}

async function opened({ member, keys }: Holder, what: string, text: string): Promise<string> {
  const plain = isSealed(text) ? openText(text, (await keys?.()) ?? []) : text;
  if (plain !== undefined) return plain;
  throw new PgcmError(
    'refused',
    `${member} cannot decrypt ${what} of pgcm config. Copy /etc/pgcm/repository.keys from another database host`,
  );
}

/** Lets a configurator work with a spec whose values are encrypted. */
export class OpeningConfigurator implements Configurator {
  readonly #plain: Configurator;
  readonly #holder: Holder;

  constructor(plain: Configurator, holder: Holder) {
    this.#plain = plain;
    this.#holder = holder;
  }

  revision(): Promise<number> {
    return this.#plain.revision();
  }

  reload(signal: AbortSignal): Promise<void> {
    return this.#plain.reload(signal);
  }

  facts(signal: AbortSignal): Promise<RestartFacts> {
    return this.#plain.facts(signal);
  }

  overridden(wanted: Configuration): Promise<readonly string[]> {
    return this.#plain.overridden(wanted);
  }

  apply(wanted: Configuration, signal: AbortSignal): Promise<void> {
    return this.#with(wanted, (plain) => this.#plain.apply(plain, signal));
  }

  check(wanted: Configuration, addresses: readonly string[], signal: AbortSignal): Promise<Checked> {
    return this.#with(wanted, (plain) => this.#plain.check(plain, addresses, signal));
  }

  /** A complaint can quote any part of a value, and goes to etcd. So it is marked as a whole. */
  async #with<T>(wanted: Configuration, work: (plain: Configuration) => Promise<T>): Promise<T> {
    const settings = await openedValues(this.#holder, wanted.settings);
    const hba = await Promise.all(wanted.hba.map((rule) => opened(this.#holder, 'a rule', rule)));
    try {
      return await work({ ...wanted, settings, hba });
    } catch (error) {
      if (![...Object.values(wanted.settings), ...wanted.hba].some(isSealed)) throw error;
      throw new PgcmError(error instanceof PgcmError ? error.code : 'internal', marked(describeError(error)));
    }
  }
}
