import type { Setting } from '../../../domain/checks/checkup.js';
import { groupsOf } from '../../../domain/groups.js';
import type { MembersByValue } from '../../../domain/problems/findings/settings.js';

export type MemberValues = readonly (readonly [member: string, value: string | undefined])[];

export const byValue = (values: MemberValues): MembersByValue =>
  groupsOf(values, ([, value]) => value).map((group) => [group[0][1], group.map(([member]) => member)]);

interface Listed {
  readonly member: string;
  readonly settings: readonly Setting[];
  readonly uncompared: readonly string[];
}

/** Each name that has different values. @param hasDefaults whether a member that lacks a name has its default */
export function differing(
  members: readonly Listed[],
  hasDefaults: boolean,
): readonly { readonly name: string; readonly groups: MembersByValue }[] {
  const names = new Set(members.flatMap((one) => one.settings.map(({ name }) => name)));
  return [...names].sort().flatMap((name) => {
    const groups = byValue(
      members.flatMap(({ member, settings: own, uncompared }): MemberValues => {
        const value = own.find((one) => one.name === name)?.value;
        return (value === undefined && !hasDefaults) || uncompared.includes(name) ? [] : [[member, value]];
      }),
    );
    return groups.length < 2 ? [] : { name, groups };
  });
}
