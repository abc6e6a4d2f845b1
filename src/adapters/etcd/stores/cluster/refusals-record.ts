import { MOST_SERVED } from '../../../../domain/cluster/host-logins.js';
import { MOST_REFUSED, refusalCauses } from '../../../../domain/cluster/refused-roles.js';
import { flag, list, object, openChoice, text } from '../json-record.js';

export const hostRefusals = object({
  roles: list(
    object({
      name: text(256, 'The role.'),
      cause: openChoice(refusalCauses, 'Why it is refused.'),
      through: text(256, 'The role that makes it privileged. Otherwise empty.'),
      is_recent: flag('Whether it was served or had a client within the last hour.'),
    }),
    MOST_REFUSED,
    'The first of these roles.',
  ),
  serves: list(text(256, 'a role'), MOST_SERVED, "The host's list of roles."),
}).meta({
  description:
    'The roles that clients have used here, and that PgBouncer now refuses. Absent if there are none.',
});
