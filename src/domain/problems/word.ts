/** The text of a problem, and perhaps its advice. Advice quotes no `ForeignText`. */
export type Words = readonly [text: string, wayOut?: string];

/** @param subject the problem's hosts, separated by commas */
export type Wording<Values> = (values: Values, subject: string) => Words;

/** Every sentence of the catalogue passes here. A build with PGCM_UNWORDED=1 replaces each by its code. */
export function word(
  _code: string,
  wording: Wording<unknown>,
  values: unknown,
  hosts: readonly string[],
): Words {
  return wording(values, hosts.join(', '));
}
