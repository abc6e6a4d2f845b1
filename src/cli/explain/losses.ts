import type { ExplainedGroup } from '../../domain/checks/explanation.js';

export const lossesGroup = {
  title: 'What a switchover loses',
  intro:
    'PostgreSQL does not replicate these, or does not roll them back. A loss refuses the move until you [accept it](../operations.md#unlogged-tables-and-slots). Settings and rules are not replicated either: see `settings-differ` and `hba-differs`.',
  kinds: {
    'logical-slots': {
      means: 'The new primary lacks the logical replication slots that the finding names.',
      risk: 'Their consumers miss changes.',
      cure: 'Let the consumers read all changes, add `--accept-loss`, and create the slots again afterwards. From PostgreSQL 17 on, use failover slots.',
      see: ['logical-replication.md'],
    },
    'slot-not-ready': {
      means: 'This standby has no usable copy of a failover slot.',
      risk: 'The slot would be lost if this standby were promoted.',
      cure: 'Wait for the copy. If the finding stays, remove the cause that it names.',
      see: ['logical-replication.md#a-copy-is-not-ready'],
    },
    'physical-slots': {
      means: 'The target lacks the physical slot of another program, such as a backup tool.',
      risk: 'That program can miss WAL.',
      cure: 'Create the slot on the target first. Afterwards, point the program to the new primary, and drop the slot on the old one.',
    },
    'base-backup': {
      means: 'A `pg_basebackup` runs on the primary or on the target.',
      risk: 'The switchover aborts it.',
      cure: 'Wait for it, or repeat it afterwards.',
    },
    'unlogged-tables': {
      means: 'Unlogged tables have rows, or have had some since their last `TRUNCATE` or `VACUUM`.',
      risk: 'These tables are empty on the new primary.',
      cure: 'To keep the rows, first run `ALTER TABLE ... SET LOGGED`. List a table that is only a cache in `pgcm.accept_loss`.',
      see: ['operations.md#unlogged-tables-and-slots'],
    },
    'unlogged-sequences': {
      means: 'Unlogged sequences have been used.',
      risk: 'They start again on the new primary, and repeat their values.',
      cure: 'First run `ALTER SEQUENCE ... SET LOGGED`.',
    },
    'loss-unknown': {
      means:
        'pgcm could not look for unlogged tables or slots. It has no login, or it could not enter a database within 10 s, or all of them within 19 s (`health-check-timeout` plus 3 s, if you set that).',
      risk: 'The move could lose them unnoticed.',
      cure: "Let pgcm's role log in to every database, or look yourself and add `--accept-loss`. If the primary admits nobody, `--force` is enough.",
      see: ['operations.md#unlogged-tables-and-slots'],
    },
    statistics: {
      means:
        "Tables have 100,000 changed or dead rows. Counters such as `pg_stat_user_tables` are not replicated, but the planner's statistics are.",
      risk: 'Autovacuum forgets the changes since its last visit.',
      cure: 'Afterwards, run `vacuumdb --all --analyze-only`.',
    },
    'half-done': {
      means:
        'Work is running that no rollback undoes: a statement with `CONCURRENTLY`, `DROP DATABASE`, `CALL`, `DO`, a dump or `pg_restore`.',
      risk: 'It would stay half done, for example as an invalid index.',
      cure: 'Wait for it. Otherwise clean up as the finding says.',
    },
    'direct-clients': {
      means:
        'These clients and WAL receivers use neither the pooled nor the session endpoint. Clients of the last 2 s are left out.',
      risk: 'They are disconnected without a pause, and must find the new primary.',
      cure: 'Connect them to an endpoint, or make sure that they reconnect.',
      see: ['connect.md'],
    },
  },
} satisfies ExplainedGroup;
