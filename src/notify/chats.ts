/** What each chat service needs in the JSON of a message. The path of a webhook tells the service, also behind a relay. */

type Fields = Readonly<Record<string, unknown>>;

const DISCORD = /^\/api(\/v\d+)?\/webhooks\/\d+\/[^/]+/;
const GOOGLE_CHAT = /^\/v1\/spaces\/[^/]+\/messages$/;
const TEAMS = /\/workflows\/[^/]+\/triggers\//;

/** In characters. Mattermost has the lowest limit of those that read Slack's format. The other two count bytes, with markup. */
const MAX_LENGTH = { slack: 16_000, discord: 2_000, googleChat: 4_000, teams: 4_000 };

/** @param forPrograms every receiver that tolerates unknown fields gets these */
export function bodyFor(url: string, lines: readonly string[], forPrograms: Fields): Fields {
  const path = new URL(url).pathname;
  if (GOOGLE_CHAT.test(path)) return { text: fitted(lines, codeBlock, MAX_LENGTH.googleChat) };
  // With /slack at the end of the URL, Discord reads `text`.
  const text = fitted(lines, slackText, DISCORD.test(path) ? MAX_LENGTH.discord : MAX_LENGTH.slack);
  const body = { text, mrkdwn: false, unfurl_links: false, unfurl_media: false, ...forPrograms };
  if (DISCORD.test(path))
    return {
      ...body,
      content: fitted(lines, codeBlock, MAX_LENGTH.discord),
      allowed_mentions: { parse: [] },
    };
  if (TEAMS.test(path)) return { ...body, type: 'message', attachments: [adaptiveCard(lines)] };
  return body;
}

/** Leaves out lines at the end until the text fits. */
function fitted(lines: readonly string[], format: (text: string) => string, maxLength: number): string {
  let text = format(lines.join('\n'));
  for (let kept = lines.length - 1; kept >= 0 && text.length > maxLength; kept -= 1)
    text = format([...lines.slice(0, kept), 'For the rest, run: pgcm status'].join('\n'));
  return text;
}

/** A name must not become a link or a mention. Some chats read `@channel` even without Slack's brackets. */
function slackText(text: string): string {
  return text
    .replaceAll('&', '&amp;')
    .replaceAll('<', '&lt;')
    .replaceAll('>', '&gt;')
    .replaceAll(/\B@|\](?=\()/g, '$&\u200b');
}

/** A name can neither end the block nor begin a mention. */
const codeBlock = (text: string): string => ['```', text.replaceAll(/[`<]/g, '$&\u200b'), '```'].join('\n');

/** Teams accepts any JSON, but posts only a card. A TextRun has no Markdown. */
function adaptiveCard(lines: readonly string[]): Fields {
  const body = fitted(lines, String, MAX_LENGTH.teams)
    .split('\n')
    .map((text) => ({ type: 'RichTextBlock', inlines: [{ type: 'TextRun', text }] }));
  return {
    contentType: 'application/vnd.microsoft.card.adaptive',
    contentUrl: null,
    content: {
      $schema: 'http://adaptivecards.io/schemas/adaptive-card.json',
      type: 'AdaptiveCard',
      version: '1.2',
      body,
    },
  };
}
