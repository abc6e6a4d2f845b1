import { dirname } from 'node:path';
import { z } from 'zod';
import { parseAddress } from '../../../domain/address.js';
import { MEMBER_NAME } from '../../../domain/replication/entitlement.js';
import { hasCode, PgcmError } from '../../../domain/errors.js';
import type { LastKnown, LastKnownStore } from '../../../domain/replication/last-known.js';
import type { Limit } from '../../../domain/time.js';
import { runWithDeadline } from '../../../util/time/deadline.js';
import { makeFolder, replaceDurably } from '../files.js';
import { statePath } from '../../../util/files/state-paths.js';
import { STALL_LIMIT } from '../../../util/time/advancing.js';
import { readState } from '../../../util/files/state-reader.js';

const FORMAT = 1;

const anyFormat = z.looseObject({ format: z.int().default(FORMAT) });
const name = z.string().regex(MEMBER_NAME);
const content = z.object({
  system: z.string(),
  counter: z.int(),
  highest: z.int(),
  primary: z.object({ name, address: z.string(), port: z.int() }).optional(),
  entitled: z.array(name),
  maintenance: z.boolean(),
});

/** The state file `last-known`, which contains one JSON object. */
export class LastKnownFile implements LastKnownStore {
  readonly #file: string;
  readonly #within: Limit;
  /** The last write. It continues after a timeout, and the next write must not overlap with it. */
  #writing: Promise<void> = Promise.resolve();

  constructor(stateDirectory: string, within: Limit) {
    this.#file = statePath(stateDirectory, 'last-known');
    this.#within = within;
  }

  async read(signal: AbortSignal): Promise<LastKnown | undefined> {
    const data = await runWithDeadline(`reading ${this.#file}`, this.#within, signal, () =>
      readState(this.#file, 'last-known', (text) => content.parse(this.#fieldsIn(text))),
    );
    if (data === undefined) return undefined;
    const { primary } = data;
    return { ...data, primary: primary && { ...primary, address: parseAddress(primary.address) } };
  }

  write(known: LastKnown, signal: AbortSignal): Promise<void> {
    return runWithDeadline(`writing ${this.#file}`, STALL_LIMIT, signal, (on) => {
      const write = async (): Promise<void> => {
        if (on.aborted) return;
        const fields = { ...(await this.#fields()), format: FORMAT, ...known };
        await makeFolder(dirname(this.#file));
        await replaceDurably(this.#file, `${JSON.stringify(fields)}\n`);
      };
      this.#writing = this.#writing.then(write, write);
      return this.#writing;
    });
  }

  /** All fields of the file, including those that a later build has added. A damaged file has none. */
  #fields(): Promise<object | undefined> {
    return readState(this.#file, 'last-known', (text) => this.#fieldsIn(text)).catch((error: unknown) => {
      if (hasCode(error, 'invalid-answer')) return undefined;
      throw error;
    });
  }

  #fieldsIn(text: string): object {
    const data = anyFormat.parse(JSON.parse(text));
    if (data.format <= FORMAT) return data;
    throw new PgcmError(
      'unsupported',
      `${this.#file} has format ${data.format}, which needs a newer pgcm. Upgrade pgcm, or delete this file`,
    );
  }
}
