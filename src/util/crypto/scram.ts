import { createHash, createHmac, pbkdf2Sync, randomBytes } from 'node:crypto';

export const newPassword = (): string => randomBytes(24).toString('hex');

/** A password in the form in which PostgreSQL stores it. */
export function scramHash(
  password: string,
  salt = randomBytes(16).toString('base64'),
  rounds = 4_096,
): string {
  const salted = pbkdf2Sync(password.normalize('NFKC'), Buffer.from(salt, 'base64'), rounds, 32, 'sha256');
  const key = (name: string): Buffer => createHmac('sha256', salted).update(name).digest();
  const stored = createHash('sha256').update(key('Client Key')).digest('base64');
  return `SCRAM-SHA-256$${rounds}:${salt}$${stored}:${key('Server Key').toString('base64')}`;
}

export function isScramHashOf(password: string, hash: string): boolean {
  const [, rounds, salt] = /^SCRAM-SHA-256\$([1-9]\d*):([^$]+)\$/.exec(hash) ?? [];
  return salt !== undefined && scramHash(password, salt, Number(rounds)) === hash;
}
