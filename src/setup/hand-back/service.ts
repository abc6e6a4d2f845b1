import { packagedServer } from '../packaging/local.js';
import { sql } from '../programs/postgres.js';
import { serverEffort } from '../programs/postmaster.js';
import { insist } from '../steps.js';
import type { Tidying } from './database.js';

/** Lets the service of PostgreSQL's package run the server, now and at every boot. */
export async function startAsPackaged(given: Tidying & { readonly signal: AbortSignal }): Promise<void> {
  const { system, secrets, note, signal } = given;
  const { unit, folder } = await packagedServer.register(system, secrets);
  const advancing = { gauge: serverEffort(system, secrets.place.dataDirectory) };
  await system.run('systemctl', ['start', unit], { timeout: { advancing } });
  const isWritable = async (): Promise<boolean> =>
    (await sql(system, secrets.place, 'SELECT pg_is_in_recovery()')) === 'f';
  const advice = `To see why, run: journalctl --unit ${unit}. Then run pgcm leave again`;
  await insist(`starting PostgreSQL with ${unit}`, advancing, isWritable, advice, signal);
  note(`${unit} runs the database now, and starts it at boot. Its configuration is in ${folder}.`);
  note(
    `Clients must connect to the port ${secrets.place.port}. The server no longer has a certificate of the cluster's CA.`,
  );
}
