import { isExternal } from './links.js';

/** Translates a path or a link of the checkout for the site. It stays relative, so the site works below any prefix. */
export function addressOf(target: string): string {
  if (isExternal(target)) return target;
  return target.replace(/^[^#]+/, (path) => {
    if (path.endsWith('.md')) return path.replace(/README\.md$/, 'index.md').replace(/md$/, 'html');
    // A browser would download a unit or a template, instead of showing it.
    return /\.(png|svg|gif|json)$/.test(path) ? path : `${path}.txt`;
  });
}
