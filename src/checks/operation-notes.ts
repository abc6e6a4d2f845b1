import type { Coordination } from '../domain/cluster/coordination.js';
import { importFindings } from '../domain/operations/import.js';
import { stuckOn, titleOf, unfinished, type Operation } from '../domain/operations/operation.js';
import { MEMBER_DEFAULTS } from '../domain/operations/spec.js';
import type { Upgraded } from '../domain/operations/upgrade-state.js';
import { finding, type Finding } from '../domain/checks/finding.js';

/** What `pgcm status` says about operations, the spec and updates of PostgreSQL. */
export function operationNotes({
  reports,
  spec,
  operations,
  imported,
}: Pick<Coordination, 'reports' | 'spec' | 'operations' | 'imported'>): readonly Finding[] {
  const old = reports
    .filter(({ isOldProgram, exposure }) => isOldProgram && exposure !== 'mixed')
    .map(({ name }) => name);
  const update = `PostgreSQL, an extension or a library was updated, but the old version still runs on ${old.join(', ')}. Run: pgcm restart --pending`;
  const work = [
    ...unfinished(operations)
      .filter((one) => stuckOn(one) === undefined)
      .map(operationNote),
    ...(spec?.upgraded === undefined ? [] : [finding('operation', '', upgradeNote(spec.upgraded))]),
  ];
  const settings = [
    ...(spec?.members ?? [])
      .filter(({ maintenance }) => maintenance)
      .map(({ name }) => `${name} is in maintenance. To end this, run: pgcm maintenance off ${name}`),
    ...(spec?.members ?? [])
      .filter(({ name, priority }) => priority === 0 && reports.some((one) => one.name === name))
      .map(
        ({ name }) =>
          `${name} has priority 0, so it is never synchronous or promoted. To change this, run: pgcm member set ${name} priority=${MEMBER_DEFAULTS.priority}`,
      ),
    ...reports.flatMap(({ name, overridden = [] }) =>
      overridden.map(
        (setting) =>
          `on ${name}, ALTER SYSTEM overrides the value of ${setting} from pgcm config. Run there: ALTER SYSTEM RESET ${setting}`,
      ),
    ),
  ];
  const isPending = old.length > 0 && reports.every(({ obeys }) => obeys !== undefined);
  return [
    ...work,
    ...unfinished(operations).flatMap((one) => stuckFinding(one, reports) ?? []),
    ...importFindings(imported),
    ...settings.map((text) => finding('member-setting', '', text)),
    ...(isPending ? [finding('old-code', '', update)] : []),
  ];
}

function operationNote(operation: Operation): Finding {
  const { id, by, phase, at, waitsFor } = operation;
  const note = (state: string): Finding => finding('operation', '', `"${titleOf(operation)}" ${state}`);
  const cancel = `To cancel it, run: pgcm cancel ${id}`;
  if (phase === '' && waitsFor !== '') return note(`waits for another job. ${cancel}`);
  if (phase === '' && at !== undefined) return note(`is scheduled for ${at}, by ${by}. ${cancel}`);
  return { ...note(`is running, for ${by}. To watch it, run: pgcm operations ${id}`), isRunning: true };
}

function stuckFinding(operation: Operation, reports: Coordination['reports']): Finding | undefined {
  const awaited = stuckOn(operation);
  if (awaited === undefined) return undefined;
  const { id, waitsFor } = operation;
  const down = awaited.find((name) => !reports.some((one) => one.name === name));
  const why = down === undefined ? 'it shows no progress' : `pgcm supervise on ${down} is down`;
  const cure =
    down === undefined
      ? `to see why, run on ${awaited.join(', ') || 'the members'}: journalctl -u pgcm-supervise`
      : `start ${down}. If it is lost for good, run: pgcm remove ${down}`;
  const text = `"${titleOf(operation)}" is stuck, because ${why}${waitsFor && `. It waits until ${waitsFor}`}`;
  return finding('operation-stuck', '', text, `${cure}. To end the operation, run: pgcm cancel ${id}`);
}

function upgradeNote({ reserve, from, to }: Upgraded): string {
  const state =
    reserve === ''
      ? `the upgrade to PostgreSQL ${to} has left data behind`
      : `${reserve} keeps PostgreSQL ${from} as a reserve`;
  return `${state}. When all is well, run: pgcm upgrade --finish`;
}
