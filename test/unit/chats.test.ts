import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { bodyFor } from '../../src/notify/chats.js';

const NAME = '``` <users/all> a_b & c';
const lines = [NAME, ...Array.from({ length: 35 }, () => 'x&'.repeat(200))];
const bodyAt = (path: string) => bodyFor(`https://chat.example.com${path}`, lines, { event: 'problem' });

function assertFits(text: unknown, limit: number) {
  assert.match(String(text), /a_b.*For the rest, run: pgcm status/s);
  assert.ok(String(text).length <= limit);
  assert.doesNotMatch(String(text), /<users/);
}

describe('the longest message', () => {
  it('fits Slack and Mattermost, which would misread the fields of a card', () => {
    for (const body of ['/services/T0/B0/x', '/hooks/x'].map(bodyAt)) {
      assertFits(body['text'], 16_383);
      assert.deepEqual(Object.keys(body), ['text', 'mrkdwn', 'unfurl_links', 'unfurl_media', 'event']);
    }
  });

  it('fits both endpoints of Discord, and mentions nobody', () => {
    const body = bodyAt('/api/webhooks/1/x?thread_id=2');
    assertFits(body['content'], 2_000);
    assert.equal(String(body['content']).match(/```/g)?.length, 2);
    assert.deepEqual(body['allowed_mentions'], { parse: [] });
    assertFits(bodyAt('/api/v10/webhooks/1/x/slack')['text'], 2_000);
  });

  it('has only a text for Google Chat', () => {
    const body = bodyAt('/v1/spaces/AA/messages?key=k&token=t');
    assertFits(body['text'], 4_096);
    assert.deepEqual(Object.keys(body), ['text']);
  });

  it('has a card for Teams, beside the fields that a workflow may read', () => {
    const body = bodyAt('/powerautomate/automations/direct/workflows/ab/triggers/manual/paths/invoke?sig=s');
    assert.deepEqual([body['type'], body['event']], ['message', 'problem']);
    assert.match(
      JSON.stringify(body['attachments']),
      new RegExp(`card.adaptive.*"AdaptiveCard".*"TextRun","text":"${NAME}"`),
    );
    assert.ok(JSON.stringify(body).length < 28_000);
  });
});
