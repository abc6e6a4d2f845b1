import type { Session } from '../client/connection.js';

/** What the data holds that needs a setting. PostgreSQL notices a conflict only in the middle of its start. */
export interface DataHoldings {
  readonly prepared: number;
  readonly slots: number;
  /** Without the copies of failover slots, for which pgcm raises wal_level by itself. */
  readonly logicalSlots: number;
}

const HOLDINGS = `
  SELECT (SELECT count(*)::int FROM pg_prepared_xacts) AS prepared, count(*)::int AS slots,
         (count(*) FILTER (WHERE slot_type = 'logical' AND to_jsonb(s) ->> 'synced' IS DISTINCT FROM 'true'))::int AS logical
  FROM pg_replication_slots s WHERE NOT temporary`;

export async function holdingsOf(session: Session): Promise<DataHoldings> {
  const [{ prepared, slots, logical } = {}] = await session.query(HOLDINGS);
  return { prepared: Number(prepared), slots: Number(slots), logicalSlots: Number(logical) };
}

/** The settings that `conflictsWithData` asks for. */
export const DATA_SETTINGS: readonly string[] = [
  'max_prepared_transactions',
  'max_replication_slots',
  'wal_level',
];

/** @param valueOf returns the value at the next start, or undefined for a setting that is not in question */
export function conflictsWithData(
  { prepared, slots, logicalSlots }: DataHoldings,
  valueOf: (name: string) => string | undefined,
): readonly { readonly name: string; readonly message: string }[] {
  const tooLow = (name: string, held: number, what: string): ReturnType<typeof conflictsWithData> =>
    Number(valueOf(name)) < held
      ? [{ name, message: `${name} = ${valueOf(name) ?? ''} is too low, because there are ${what}: ${held}` }]
      : [];
  const level = valueOf('wal_level')?.toLowerCase() ?? 'logical';
  return [
    ...tooLow('max_prepared_transactions', prepared, 'prepared transactions'),
    ...tooLow('max_replication_slots', slots, 'replication slots'),
    ...(level !== 'logical' && logicalSlots > 0
      ? [
          {
            name: 'wal_level',
            message: `wal_level = ${level} is too low, because there are logical replication slots: ${logicalSlots}`,
          },
        ]
      : []),
  ];
}
