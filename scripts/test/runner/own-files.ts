// Which files in test/ belong to a slow test, so that a change to one of them makes the test due.
import { basename } from 'node:path';
import type { Checkout } from './checkout.js';
import { importedNames, type InputFinder } from './inputs.js';
import type { Subject } from './subjects.js';

export interface SlowTest {
  readonly source: string;
  readonly subject: Subject;
}

export class OwnFiles {
  /** For each file in test/, the subjects whose slow tests import it. */
  readonly #importers = new Map<string, Set<Subject>>();

  constructor(
    private readonly checkout: Checkout,
    private readonly finder: InputFinder,
    tests: readonly SlowTest[],
  ) {
    for (const { source, subject } of tests)
      for (const file of this.#imported(source))
        this.#importers.set(file, (this.#importers.get(file) ?? new Set<Subject>()).add(subject));
  }

  /**
   * The test itself, the helpers that only its subject imports, and the programs and data that these name. A helper of
   * several subjects is shared code, like src/util/. If it counted, each change to it would make most tests due.
   */
  of(source: string): ReadonlySet<string> {
    const own = this.#imported(source).filter((file) => this.#importers.get(file)?.size === 1);
    const code = own.map((file) => this.checkout.text(file).replaceAll(importedNames, '')).join('\n');
    const names = new Set(code.match(/[\w-]+\.\w+(?=['"` ])/g));
    const isNamed = (file: string): boolean => {
      const compiled = file.replace(/\.ts$/, '.js');
      // Many folders have a main.js, so that name alone says nothing.
      return basename(compiled) === 'main.js' ? code.includes(compiled) : names.has(basename(compiled));
    };
    const named = this.checkout.files.filter(
      (file) => file.startsWith('test/') && !this.#importers.has(file) && isNamed(file),
    );
    return new Set([source, ...own, ...named]);
  }

  #imported(source: string): readonly string[] {
    return [...this.finder.importedBy(source)].filter((file) => file.startsWith('test/'));
  }
}
