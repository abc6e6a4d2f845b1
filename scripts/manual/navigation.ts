// The site's navigation, which is read from the manual's list of pages.
import { addressOf } from './addresses.js';
import { linksIn } from './links.js';

const INDEX = 'docs/README.md';

export interface PageGroup {
  /** Empty for the pages above the first heading. */
  readonly heading: string;
  readonly pages: readonly { readonly title: string; readonly address: string }[];
}

export function titleIn(text: string): string {
  return /^# (.+)/m.exec(text)?.[1] ?? '';
}

/** Has one group for each section of the list. A link to a part of a page gets no entry. */
export function navigation(textOf: (page: string) => string): readonly PageGroup[] {
  return textOf(INDEX)
    .split(/^(?=## )/m)
    .map((section) => ({
      heading: /^## (.+)/.exec(section)?.[1] ?? '',
      pages: linksIn(section, INDEX)
        .filter(({ anchor }) => anchor === '')
        .map(({ file }) => ({ title: titleIn(textOf(file)), address: addressOf(file) })),
    }));
}
