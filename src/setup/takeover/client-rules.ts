import { settingsOf, withSettings } from '../../adapters/pgbouncer/endpoints/derive.js';
import { places } from '../places.js';

const SETTINGS = `; pgcm proxy copies the rules of pg_hba.conf to auth_hba_file. With another auth_type, clients could bypass them.
auth_type = hba
auth_hba_file = ${places.bouncerRules}`;
const PLAIN = 'auth_type = scram-sha-256';

/** Makes a template for pgbouncer.ini check the rules. */
export function withClientRules(template: string): string {
  const { auth_type: type, auth_hba_file: file } = settingsOf(template);
  if (type === 'hba' && file === places.bouncerRules) return template;
  // An included file could override a line in the middle.
  const usual = /^auth_type = scram-sha-256$/m;
  if (usual.test(template) && template.match(/^\s*(auth_type|auth_hba_file|%include)\b/gim)?.length === 1) {
    return template.replace(usual, SETTINGS);
  }
  return withSettings(template, { auth_type: 'hba', auth_hba_file: places.bouncerRules });
}

/** Undoes `withClientRules` in a template of pgcm's own. */
export const withoutClientRules = (template: string): string =>
  template.replace(SETTINGS, PLAIN).replace(SETTINGS.replaceAll('\n', '\r\n'), PLAIN);
