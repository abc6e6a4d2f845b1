// Gives Eleventy the manual's files, which lie outside of this folder.
import { readFileSync } from 'node:fs';
import { addressOf } from '../dist/scripts/manual/addresses.js';
import { manualFiles } from '../dist/scripts/manual/files.js';
import { navigation, titleIn } from '../dist/scripts/manual/navigation.js';
import { adaptMarkdown, sectionsIn } from './markdown.mjs';

/** @type {(name: string) => string} */
const textOf = (name) => readFileSync(`../${name}`, 'utf8');

export const config = {
  dir: { includes: 'theme', output: '../dist/manual' },
  templateFormats: ['md'],
  // The pages quote pgcm's own templates, whose braces must stay.
  markdownTemplateEngine: false,
};

/** @param {import('@11ty/eleventy').UserConfig} eleventy */
export default function configure(eleventy) {
  eleventy.amendLibrary('md', adaptMarkdown);
  eleventy.addFilter('sections', sectionsIn);
  eleventy.addGlobalData('navigation', navigation(textOf));
  eleventy.addGlobalData('version', JSON.parse(textOf('package.json')).version);
  eleventy.addPassthroughCopy({ 'theme/style.css': 'style.css' });
  for (const name of manualFiles('..')) {
    const permalink = addressOf(name);
    if (name.endsWith('.md')) {
      const text = textOf(name);
      const root = '../'.repeat(name.split('/').length - 1);
      eleventy.addTemplate(name, text, { layout: 'page.njk', title: titleIn(text), permalink, root });
    } else {
      eleventy.addPassthroughCopy({ [`../${name}`]: permalink });
    }
  }
}
