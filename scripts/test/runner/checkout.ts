import { createHash } from 'node:crypto';
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { passedFile } from './passed-list.js';

const generated = /^(\.git|\.playground|node_modules|dist)$|\.log$/;

/** The source files of a checkout. All paths are relative to its root. */
export class Checkout {
  readonly files: readonly string[];
  readonly #read = new Map<string, { readonly text: string; readonly hash: string; readonly time: number }>();

  /** @param builtAt when the build began, in milliseconds since 1970 */
  constructor(
    readonly root: string,
    private readonly builtAt: number = Infinity,
  ) {
    this.files = this.#below('')
      .filter((file) => file !== passedFile)
      .sort();
  }

  text(file: string): string {
    return this.#content(file).text;
  }

  /** A hash of the texts, and of the names and contents of all files, as they were when first read. */
  hash(...texts: readonly string[]): string {
    const parts = [texts, this.files.map((file) => [file, this.#content(file).hash])];
    return createHash('sha256').update(JSON.stringify(parts)).digest('hex').slice(0, 16);
  }

  /** Whether a file has been written or deleted since it was built or read. */
  isEdited(file: string): boolean {
    const { time } = this.#content(file);
    return time > this.builtAt || this.#time(file) !== time;
  }

  #time(file: string): number {
    return statSync(join(this.root, file), { throwIfNoEntry: false })?.mtimeMs ?? 0;
  }

  #content(file: string): { readonly text: string; readonly hash: string; readonly time: number } {
    let content = this.#read.get(file);
    if (content === undefined) {
      const time = this.#time(file);
      const bytes = readFileSync(join(this.root, file));
      content = { text: bytes.toString(), hash: createHash('sha256').update(bytes).digest('hex'), time };
      this.#read.set(file, content);
    }
    return content;
  }

  #below(folder: string): string[] {
    return readdirSync(join(this.root, folder), { withFileTypes: true })
      .filter(({ name }) => !generated.test(name))
      .flatMap((entry) => {
        const path = join(folder, entry.name);
        if (entry.isDirectory()) return this.#below(path);
        return entry.isFile() ? [path] : [];
      });
  }
}
