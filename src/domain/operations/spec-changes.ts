import { describePolicy } from '../backup/backup.js';
import { formatDuration } from '../spans.js';
import { EMPTY_SPEC, memberIn, type Configuration, type Spec, type Values } from './spec.js';

/** A spec as a flat list of names and values, without its rules. */
function valuesOf(spec: Spec, members: readonly string[]): ReadonlyMap<string, string> {
  const values = new Map(Object.entries({ ...spec.settings, ...spec.pools }));
  if (spec.syncMode !== undefined) values.set('sync-mode', spec.syncMode);
  if (spec.syncStandbys !== undefined) values.set('sync-standbys', String(spec.syncStandbys));
  if (spec.silenceTimeout !== undefined) values.set('silence-timeout', formatDuration(spec.silenceTimeout));
  if (spec.backup !== undefined) values.set('backups', describePolicy(spec.backup));
  if (spec.backup?.isKitUnconfirmed === true) values.set('recovery kit', 'not stored elsewhere');
  if (spec.restored !== undefined)
    values.set('data kept from before a restore', `on ${spec.restored.keeper}, since ${spec.restored.at}`);
  if (spec.upgraded !== undefined) {
    const { from, to, isBack } = spec.upgraded;
    values.set('unfinished upgrade', `from ${from} to ${to}${isBack ? ', and back' : ''}`);
  }
  for (const member of members) {
    const { settings, priority, zone, readers, maintenance, mayDifferFrom } = memberIn(spec, member);
    const own = {
      priority: String(priority),
      zone,
      readers: onOff(readers),
      maintenance: onOff(maintenance),
      'sort-order': mayDifferFrom === undefined ? 'same' : `any, instead of ${mayDifferFrom}`,
    };
    for (const [name, value] of [...Object.entries(settings), ...Object.entries(own)]) {
      values.set(`${name} on ${member}`, value);
    }
  }
  return values;
}

export const onOff = (isOn: boolean): string => (isOn ? 'on' : 'off');

/** One line for each difference, such as `work_mem: 4MB -> 8MB`. */
export function describeChanges(before: Spec, after: Spec): readonly string[] {
  const members = [...new Set([...before.members, ...after.members].map(({ name }) => name))];
  const [old, now] = [valuesOf(before, members), valuesOf(after, members)];
  const shown = (value: string | undefined): string => (value === '' ? "''" : (value ?? 'not set'));
  const values = [...new Set([...old.keys(), ...now.keys()])]
    .filter((name) => old.get(name) !== now.get(name))
    .map((name) => `${name}: ${shown(old.get(name))} -> ${shown(now.get(name))}`);
  const rules = [
    ...before.hba.filter((rule) => !after.hba.includes(rule)).map((rule) => `rule removed: ${rule}`),
    ...after.hba.filter((rule) => !before.hba.includes(rule)).map((rule) => `rule added: ${rule}`),
  ];
  const isReordered = rules.length === 0 && before.hba.join('\n') !== after.hba.join('\n');
  return [...values.sort(), ...rules, ...(isReordered ? ['the order of the rules has changed'] : [])];
}

/** Whether `after` lacks a rule or a value of `before`. A member's attribute is removed if it returns to its default. */
export function hasRemovals(before: Spec, after: Spec): boolean {
  const members = before.members.map(({ name }) => name);
  const now = valuesOf(after, members);
  const unset = valuesOf(EMPTY_SPEC, members);
  return (
    before.hba.some((rule) => !after.hba.includes(rule)) ||
    [...valuesOf(before, members)].some(
      ([name, value]) => now.get(name) !== value && now.get(name) === unset.get(name),
    )
  );
}

export function changedNames(before: Values, after: Values): readonly string[] {
  const [old, now] = [new Map(Object.entries(before)), new Map(Object.entries(after))];
  return [...new Set([...old.keys(), ...now.keys()])]
    .filter((name) => old.get(name) !== now.get(name))
    .sort();
}

export function isSameConfiguration(a: Configuration, b: Configuration): boolean {
  return changedNames(a.settings, b.settings).length === 0 && a.hba.join('\n') === b.hba.join('\n');
}
