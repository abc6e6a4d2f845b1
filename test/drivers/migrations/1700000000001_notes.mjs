/** @param {import('node-pg-migrate').MigrationBuilder} pgm */
export function up(pgm) {
  pgm.createTable('notes', { id: 'id', text: { type: 'text', notNull: true } });
}
