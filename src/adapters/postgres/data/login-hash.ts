/** For a row of pg_authid: its SCRAM hash, or `none` if it has none with which the role could log in. */
export const LOGIN_HASH = `CASE WHEN rolcanlogin AND (rolvaliduntil < now()) IS NOT TRUE
  AND rolpassword LIKE 'SCRAM-SHA-256$%' THEN rolpassword ELSE 'none' END`;
