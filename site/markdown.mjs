// Renders pages that are written for GitHub.
import anchor from 'markdown-it-anchor';
import { addressOf } from '../dist/scripts/manual/addresses.js';
import { anchorOf } from '../dist/scripts/manual/links.js';

/** @param {import('markdown-it').default} markdown */
export function adaptMarkdown(markdown) {
  // Eleventy turns indented code off.
  markdown.enable('code');
  markdown.use(anchor, { slugify: anchorOf, permalink: anchor.permalink.headerLink() });
  markdown.normalizeLink = addressOf;
  markdown.renderer.rules.table_open = () => '<div class="table" tabindex="0"><table>\n';
  markdown.renderer.rules.table_close = () => '</table></div>\n';
}

/**
 * @param {string} html a rendered page
 * @returns {string[]} the link in each of its main headings, as HTML
 */
export function sectionsIn(html) {
  return [...html.matchAll(/<h2 [^>]*>(.*?)<\/h2>/g)].map(([, link]) => link);
}
