import type { Spec } from './spec.js';

/** Application hosts can read the spec in etcd, and its history. So it is no place for a secret. */

const SECRET_NAME = /(passw(or)?d|passphrase|secret|token|[._]key)$/i;

/** An assignment, a command's flag, or the login in a URL. A value that begins with `$` or `/` is kept elsewhere. */
const SECRET_VALUE =
  /(passw(or)?d|pass(phrase)?|secrets?|token|[_-]key)\s*=\s*["']?[^\s"'$/]|--(password|token)\s+["']?[^\s"'$/]|:\/\/[^\s/:@]*:[^\s/@$]+@/i;

function secretsIn({ settings, members, hba }: Spec): readonly (readonly [string, string])[] {
  return [
    ...[settings, ...members.map((one) => one.settings)].flatMap((values) => Object.entries(values)),
    ...hba.map((rule) => ['a rule for pg_hba.conf', rule] as const),
  ].filter(([name, value]) => (SECRET_NAME.test(name) && value !== '') || SECRET_VALUE.test(value));
}

/** Names the new or changed values that look as if they held a secret. */
export function newSecrets(before: Spec, after: Spec): readonly string[] {
  const known = new Set(secretsIn(before).map(String));
  return [...new Set(secretsIn(after).flatMap((one) => (known.has(String(one)) ? [] : one[0])))];
}
