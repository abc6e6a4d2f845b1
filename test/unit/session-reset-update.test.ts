import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { newTemplate } from '../../src/setup/programs/bouncer.js';
import { releasedTemplates } from '../../src/setup/update/released-template.js';
import { usesReset, whyNoReset } from '../../src/setup/update/session-reset.js';
import { mergeTemplate } from '../../src/setup/update/template-merge.js';

const ALWAYS = /^server_reset_query_always = (.*)$/m;

describe('the reset between pooled clients, in an update of the setup', async () => {
  const released = await releasedTemplates('app', 5432);
  const wanted = await newTemplate('app', 5432);

  it('reaches the template of every release', () => {
    for (const own of released) {
      const { text } = mergeTemplate({ own, released, wanted });
      assert.deepEqual([usesReset(own), usesReset(text), ALWAYS.exec(text)?.[1]], [false, true, '1']);
    }
  });

  it('stays off where the site has turned it off', () => {
    const own = wanted.replace(ALWAYS, 'server_reset_query_always = 0');
    assert.equal(mergeTemplate({ own, released, wanted }).text, own);
  });

  it("is left out if it would undo the site's connect_query", () => {
    const entry = (query: string): string => `[databases]\nshop = host=a connect_query='${query}'\n`;
    assert.match(whyNoReset([wanted, entry('SET search_path = shop')]) ?? '', /ALTER ROLE/);
    assert.equal(
      whyNoReset([wanted, entry('SELECT 1'), `; ${entry('SET a.b = 1').split('\n')[1]}`]),
      undefined,
    );
  });
});
