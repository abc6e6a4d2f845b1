// Which files can change the result of a test file. This decides what `changed` may run.
import { basename, dirname, join } from 'node:path';
import type { Checkout } from './checkout.js';

/** What pgcm reads at run time, and what decides how any file is compiled. */
const common = /^(package(-lock)?\.json$|tsconfig\.json$|(agent|proto|systemd|templates)\/)/;

/** What the root file system of the tests on real programs is built from. */
const layer = /^(playground|docker)\//;

/** What no test on real programs uses, unless its code imports or names it. */
const usedByName = /^(test\/.*\.ts$|scripts\/test\/|\.ci\/|\.github\/|\.ox|\.gitignore$)|\.md$/;

/** Code with one of these can read or run any file of the checkout. */
const reachesOut =
  /\b(packageFile|programFile)\(|\brepository\b.*paths\.js|import\.meta\.url|\/opt\/pgcm|dist\//;

/** Code in src/ with one of these runs the bundled program, or serves the bundled page. */
const usesBundle = /\bprogramFile\(\)(?!:)|\bpackageFile\('dist', 'pgcm', '(web|build)/;

/** What the bundle is made from. */
const bundled = /^(src|scripts\/lib)\//;

const importedNames = /\b(?:from|import) ?\(?'(\.[^']+)'/g;

export interface Inputs {
  /** The file itself, and what it imports directly or indirectly. */
  readonly imported: ReadonlySet<string>;
  /** Also answers for a file that has been deleted. */
  readonly include: (file: string) => boolean;
}

export class InputFinder {
  readonly #exists: ReadonlySet<string>;
  readonly #imports = new Map<string, readonly string[]>();

  constructor(private readonly checkout: Checkout) {
    this.#exists = new Set(checkout.files);
  }

  /** The file itself, and what it imports directly or indirectly. */
  importedBy(test: string): ReadonlySet<string> {
    return this.#closure([test]);
  }

  of(test: string): Inputs {
    const imported = this.importedBy(test);
    const code = this.#testCode(imported);
    const isAcceptance = test.startsWith('test/acceptance/');
    const isSlow = isAcceptance || test.startsWith('test/contract/') || test.endsWith('.slow.test.ts');
    if (!isAcceptance && !reachesOut.test(code)) {
      const isData = (file: string): boolean => file.startsWith('test/') && !/\.(ts|md)$/.test(file);
      const hasBundle = [...imported].some((file) => usesBundle.test(this.checkout.text(file)));
      const include = (file: string): boolean =>
        imported.has(file) ||
        common.test(file) ||
        (hasBundle && bundled.test(file)) ||
        (isSlow && (layer.test(file) || isData(file)));
      return { imported, include };
    }
    if (!isSlow) return { imported, include: () => true };
    const used = this.#withPrograms(imported);
    const allCode = this.#testCode(used);
    const isNamed = (file: string): boolean => file.endsWith('.md') && allCode.includes(`${basename(file)}'`);
    return { imported, include: (file) => !usedByName.test(file) || used.has(file) || isNamed(file) };
  }

  /** Adds the programs in test/ that the code starts by their name. */
  #withPrograms(files: ReadonlySet<string>): ReadonlySet<string> {
    const code = this.#testCode(files).replaceAll(importedNames, '');
    const names = new Set([...code.matchAll(/([\w-]+)\.js\b/g)].map(([, name = '']) => `${name}.ts`));
    const programs = this.checkout.files.filter(
      (file) => file.startsWith('test/') && names.has(basename(file)),
    );
    const more = this.#closure([...files, ...programs]);
    return more.size === files.size ? files : this.#withPrograms(more);
  }

  /** The code in src/ is left out: it reads only the common files and the bundle. */
  #testCode(files: ReadonlySet<string>): string {
    return [...files]
      .flatMap((file) => (file.startsWith('src/') ? [] : [this.checkout.text(file)]))
      .join('\n');
  }

  #closure(roots: readonly string[]): ReadonlySet<string> {
    const found = new Set(roots);
    for (const file of found) for (const next of this.#importsOf(file)) found.add(next);
    return found;
  }

  #importsOf(file: string): readonly string[] {
    let imports = this.#imports.get(file);
    if (imports === undefined) {
      imports = [...this.checkout.text(file).matchAll(importedNames)]
        .map(([, name = '']) => join(dirname(file), name))
        .flatMap((path) => [path, path.replace(/\.js$/, '.ts'), path.replace(/\.js$/, '.tsx')])
        .filter((path) => this.#exists.has(path));
      this.#imports.set(file, imports);
    }
    return imports;
  }
}
