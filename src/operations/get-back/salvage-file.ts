import { z } from 'zod';
import { RowDigest } from '../../adapters/postgres/transfer/rows.js';
import { PgcmError } from '../../domain/errors.js';

/**
 * The file in which `pgcm salvage` carries rows to the primary. Its first line is JSON, and describes the tables. The rows
 * of each follow in the text format of COPY, and end with a line that has their digest.
 */

const column = z.object({ name: z.string(), type: z.string() });
const header = z.object({
  format: z.literal('pgcm-salvage-1'),
  database: z.string(),
  encoding: z.string(),
  /** The names are SQL, except for the owner's. */
  tables: z.array(
    z.object({
      schema: z.string(),
      local: z.string(),
      owner: z.string(),
      bytes: z.number(),
      columns: z.array(column),
    }),
  ),
});

export type SalvageHeader = z.infer<typeof header>;

/** COPY doubles the backslashes of a value, so no row begins like this. */
const END = '\\. ';

export const endLine = (digest: RowDigest): string => `${END}${String(digest)}\n`;

export class SalvageReader {
  readonly #chunks: AsyncIterator<Buffer>;
  readonly #path: string;
  #rest: Buffer = Buffer.alloc(0);

  constructor(chunks: AsyncIterable<Buffer>, path: string) {
    [this.#chunks, this.#path] = [chunks[Symbol.asyncIterator](), path];
  }

  async header(): Promise<SalvageHeader> {
    const line = await this.#line();
    try {
      return header.parse(JSON.parse(line));
    } catch {
      throw this.#damaged();
    }
  }

  /** The rows of the next table. @throws PgcmError `refused` at their end, unless they are those that were saved */
  async *rows(): AsyncGenerator<Buffer> {
    const digest = new RowDigest();
    while ((await this.#filled()).toString('latin1', 0, END.length) !== END) {
      const end = this.#rest.indexOf(`\n${END}`);
      const batch = this.#take((end < 0 ? this.#rest.lastIndexOf('\n') : end) + 1);
      digest.add(batch);
      yield batch;
    }
    if ((await this.#line()) !== endLine(digest)) throw this.#damaged();
  }

  async #line(): Promise<string> {
    return this.#take((await this.#filled()).indexOf('\n') + 1).toString();
  }

  /** Reads on until there is a whole line. */
  async #filled(): Promise<Buffer> {
    const parts = [this.#rest];
    while (parts.at(-1)?.includes('\n') !== true) {
      const next = await this.#chunks.next();
      if (next.done === true) throw this.#damaged();
      parts.push(next.value);
    }
    if (parts.length > 1) this.#rest = Buffer.concat(parts);
    return this.#rest;
  }

  #take(length: number): Buffer {
    const taken = this.#rest.subarray(0, length);
    this.#rest = this.#rest.subarray(length);
    return taken;
  }

  #damaged(): PgcmError {
    return new PgcmError(
      'refused',
      `${this.#path} is incomplete or damaged, or is no file of pgcm salvage --save. Copy it again, or save the rows again`,
    );
  }
}
