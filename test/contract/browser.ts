import assert from 'node:assert/strict';
import { join } from 'node:path';
import { chromium, type Browser, type BrowserContextOptions, type Locator, type Page } from 'playwright-core';
import { eventually } from '../support/eventually.js';

export const WIDE = { viewport: { width: 1_200, height: 600 } } as const;
export const NARROW = { viewport: { width: 360, height: 700 }, isMobile: true } as const;

const LIMIT = 120_000;

/** Debian's Chromium: see monitoring.txt. */
export function startBrowser(): Promise<Browser> {
  return chromium.launch({ executablePath: '/usr/bin/chromium-headless-shell', timeout: LIMIT });
}

/** One tab with pgcm's web page. */
export class Tab {
  readonly page: Page;
  /** Errors of scripts, violations of the security policy, dialogs, and requests to other servers. */
  readonly complaints: string[] = [];

  private constructor(page: Page, url: string) {
    this.page = page;
    page.setDefaultTimeout(LIMIT);
    page.on('pageerror', (error) => this.complaints.push(error.message));
    page.on('console', (line) => line.type() === 'error' && this.complaints.push(line.text()));
    page.on('dialog', (dialog) => this.complaints.push(`dialog: ${dialog.message()}`));
    page.on('request', (request) => request.url().startsWith(url) || this.complaints.push(request.url()));
  }

  static async open(browser: Browser, url: string, options: BrowserContextOptions = WIDE): Promise<Tab> {
    const tab = new Tab(await browser.newPage(options), url);
    await tab.page.goto(url);
    return tab;
  }

  get verdict(): Locator {
    return this.page.locator('.verdict');
  }

  section(name: string): Locator {
    return this.page.getByRole('region', { name, exact: true });
  }

  member(name: string): Locator {
    return this.page.getByRole('article', { name, exact: true });
  }

  /** Waits until the visible text of a part matches. Any white space counts as one blank. */
  async shows(part: Locator, pattern: RegExp): Promise<void> {
    const matches = async (): Promise<boolean> =>
      pattern.test((await part.allInnerTexts()).join(' ').replace(/\s+/g, ' '));
    await eventually(matches, { limit: LIMIT, every: 100 }).catch(async () =>
      assert.fail(`${String(part)} does not match ${String(pattern)}:\n${await this.page.innerText('body')}`),
    );
  }

  /** By how many pixels the page is wider than the screen. */
  overflow(): Promise<number> {
    return this.page.evaluate(
      `document.documentElement.scrollWidth - ${this.page.viewportSize()?.width ?? 0}`,
    );
  }

  /** Saves a picture if PGCM_SCREENSHOTS names a folder. */
  async photograph(name: string, { fullPage } = { fullPage: true }): Promise<void> {
    const folder = process.env['PGCM_SCREENSHOTS'];
    if (folder !== undefined) await this.page.screenshot({ path: join(folder, `${name}.png`), fullPage });
  }
}
