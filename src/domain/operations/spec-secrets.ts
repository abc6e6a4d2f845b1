import type { SettingsPart, Spec, Values } from './spec.js';

/** Application hosts can read the spec in etcd, and its history. So each value that can hold a secret is encrypted. */

/** Begins an encrypted text. Base64 follows. */
export const SEALED = 'pgcm-sealed:';

/** A sentence that was cut short ends with dots. */
export const isSealed = (text: string): boolean => /^pgcm-sealed:[A-Za-z0-9+/=]*\.*$/.test(text);

const SECRET_NAME = /(passw(or)?d|passphrase|secret|token|[._]key)$/i;

/** Of PostgreSQL's own settings, only these take free text for another program. Of an extension's, nothing is known. */
const FREE_TEXT = /_command$|conninfo$|^(?!pg_stat_statements\.|auto_explain\.).*\./;

/** A rule has a password only in an option, or in a comment. */
const RULE_WITH_TEXT = /[=#]/;

const isPrivate = (name: string, value: string): boolean =>
  FREE_TEXT.test(name) && !/^(on|off|true|false|)$/i.test(value);

/** Replaces the values and rules that can hold a secret, whether they are encrypted or not. */
export function withPrivateValues(spec: Spec, change: (text: string) => string): Spec {
  const changed = (values: Values): Values =>
    Object.fromEntries(
      Object.entries(values).map(([name, value]) => [name, isPrivate(name, value) ? change(value) : value]),
    );
  const inPart = <Part extends SettingsPart>(part: Part): Part => ({
    ...part,
    settings: changed(part.settings),
    members: part.members.map((one) => ({ ...one, settings: changed(one.settings) })),
  });
  return {
    ...inPart(spec),
    working: spec.working && inPart(spec.working),
    hba: spec.hba.map((rule) => (RULE_WITH_TEXT.test(rule) || isSealed(rule) ? change(rule) : rule)),
  };
}

/** An assignment, a command's flag, or the login in a URL. A value that begins with `$` or `/` is kept elsewhere. */
const SECRET_VALUE =
  /(passw(or)?d|pass(phrase)?|secrets?|token|[_-]key)\s*=\s*["']?[^\s"'$/]|--(password|token)\s+["']?[^\s"'$/]|:\/\/[^\s/:@]*:[^\s/@$]+@/i;

function secretsIn({ settings, members, hba }: Spec): readonly (readonly [string, string])[] {
  return [
    ...[settings, ...members.map((one) => one.settings)].flatMap((values) => Object.entries(values)),
    ...hba.map((rule) => ['a rule for pg_hba.conf', rule] as const),
  ].filter(([name, value]) => (SECRET_NAME.test(name) && value !== '') || SECRET_VALUE.test(value));
}

/** Names the new or changed values that look as if they held a secret. A cluster without keys cannot encrypt them. */
export function newSecrets(before: Spec, after: Spec): readonly string[] {
  const known = new Set(secretsIn(before).map(String));
  return [...new Set(secretsIn(after).flatMap((one) => (known.has(String(one)) ? [] : one[0])))];
}
