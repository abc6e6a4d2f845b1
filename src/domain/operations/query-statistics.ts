import { configurationOf, type Spec, type Values } from './spec.js';

/** pg_stat_statements, which `pgcm init` preloads for a new cluster. */

export const STATISTICS_LIBRARY = 'pg_stat_statements';
export const PRELOAD = 'shared_preload_libraries';

/** If it were on, the view would show the passwords of CREATE ROLE and CREATE SUBSCRIPTION to every monitoring role. */
const UTILITY = `${STATISTICS_LIBRARY}.track_utility`;

export const STATISTICS_SETTINGS: Values = { [PRELOAD]: STATISTICS_LIBRARY, [UTILITY]: 'off' };

export const TO_DO_WITHOUT = `run pgcm config unset ${UTILITY}, and then set ${PRELOAD} without it`;

export function preloadsStatistics(settings: Values): boolean {
  return /(^|[\s,"/])pg_stat_statements(\.so)?($|[\s,"])/.test(settings[PRELOAD] ?? '');
}

/**
 * A new list of libraries replaces the old one, and the manual of an extension names only its own. So the library stays
 * while the setting exists that `pgcm init` has written with it. It comes last, because some libraries must be first.
 * @param member the only member that gets the list, or ''
 */
export function keepingStatistics(spec: Spec, member: string, list: string): string {
  const { settings } = configurationOf(spec, member);
  const isDropped = preloadsStatistics(settings) && !preloadsStatistics({ [PRELOAD]: list });
  return isDropped && UTILITY in settings && list.trim() !== '' ? `${list},${STATISTICS_LIBRARY}` : list;
}
