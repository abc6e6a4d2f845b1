import { env } from 'node:process';
import { quote } from '../../domain/address.js';
import { PgcmError } from '../../domain/errors.js';
import { readUserText, SMALL_FILE } from '../../util/files/user-file.js';

export interface S3Keys {
  readonly key: string;
  readonly secret: string;
}

const wrong = (why: string): PgcmError => new PgcmError('usage', why);

/**
 * Reads the keys from a file of the AWS CLI, or of shell variables. Without a file, it reads the environment.
 * @param profile empty for the only profile, or else `default`
 * @throws PgcmError `usage`. It never quotes a key.
 */
export async function s3Keys(file: string, profile: string): Promise<S3Keys> {
  if (file === '' && profile !== '') throw wrong('--s3-profile needs --storage-credentials-file');
  const lines = file === '' ? '' : profileIn(await readUserText(file, { limit: SMALL_FILE }), profile, file);
  const [key, secret, token] = ['aws_access_key_id', 'aws_secret_access_key', 'aws_session_token'].map(
    (name) => {
      if (file === '') return env[name.toUpperCase()];
      const found = [
        ...lines.matchAll(new RegExp(`^[ \\t]*(?:export +)?${name}[ \\t]*=[ \\t]*["']?([^\\s"']+)`, 'gim')),
      ];
      if (found.length > 1) throw wrong(`${file} has ${name} more than once. Remove all but one`);
      return found[0]?.[1];
    },
  );
  if (token)
    throw wrong(
      `${file === '' ? 'AWS_SESSION_TOKEN is set' : `${file} has aws_session_token`}, so these keys will expire, and archiving would stop. Give keys that last`,
    );
  if (key && secret) return { key, secret };
  throw wrong(
    file === ''
      ? 'the keys for S3 are missing. Set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or add --storage-credentials-file or --instance-role'
      : `${file} must have the lines aws_access_key_id = ... and aws_secret_access_key = ...`,
  );
}

function profileIn(text: string, wanted: string, file: string): string {
  const [head = '', ...rest] = text.split(/^[ \t]*\[(?:profile +)?(.*?)\].*$/m);
  const profiles = new Map<string, string>();
  const parts = [['default', head], ...rest.flatMap((name, at) => (at % 2 ? [] : [[name, rest[at + 1]]]))];
  for (const [name = '', lines = ''] of parts)
    if (/^[ \t]*(export +)?aws_/im.test(lines))
      profiles.set(name.trim(), `${profiles.get(name.trim()) ?? ''}\n${lines}`);
  if (wanted === '' && profiles.size <= 1) return [...profiles.values()].join('');
  const found = profiles.get(wanted || 'default');
  if (found !== undefined) return found;
  const names = [...profiles.keys()].map((name) => quote(name)).join(', ');
  throw wrong(
    `${file} has no keys for the profile ${quote(wanted || 'default')}. Choose one with --s3-profile: ${names}`,
  );
}
