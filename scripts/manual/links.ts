// The links and anchors of a Markdown page, as GitHub reads them.
import { dirname, join } from 'node:path';

export { anchorOf } from '../../src/util/text/anchors.js';

export interface Link {
  /** Relative to the root of the repository. */
  readonly file: string;
  readonly anchor: string;
}

export function isExternal(target: string): boolean {
  return /^[a-z]+:/.test(target);
}

/** The links to files and headings of this repository in `text`, which is all or a part of `page`. */
export function linksIn(text: string, page: string): readonly Link[] {
  return [...text.matchAll(/\]\(([^)\s]+)\)/g)]
    .map(([, target = '']) => target)
    .filter((target) => !isExternal(target))
    .map((target) => {
      const [path = '', anchor = ''] = target.split('#');
      return { file: path === '' ? page : join(dirname(page), path), anchor };
    });
}
