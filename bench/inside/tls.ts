/** With PGSSLMODE=require, libpq encrypts and checks no certificate. The library pg would check it. */
export const ssl = process.env['PGSSLMODE'] === 'require' && { rejectUnauthorized: false };
