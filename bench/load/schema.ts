export const tables = { load: 'bench_load', prober: 'bench_prober' } as const;

/**
 * The SQL that creates empty tables for the clients and the probers. The clients' rows are spread over `count`
 * partitions. Each has its own files for its rows and its index, which a checkpoint must sync one by one.
 */
export function schemaOf(count: number): string {
  const { load, prober } = tables;
  const table = `create table ${load} (id bigint primary key, client int not null)`;
  const partitions = Array.from(
    { length: count },
    (_, index) =>
      `create table ${load}_${index} partition of ${load} for values with (modulus ${count}, remainder ${index})`,
  );
  return [
    `drop table if exists ${load}, ${prober}`,
    ...(count === 1 ? [table] : [`${table} partition by hash (id)`, ...partitions]),
    `create table ${prober} (at timestamptz not null default clock_timestamp())`,
    `alter table ${load} owner to app`,
    `alter table ${prober} owner to app`,
  ].join('; ');
}
