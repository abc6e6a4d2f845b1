// The OpenPGP key that signs the apt repository.
import { Problem } from '../lib/problem.mjs';
import { say } from '../lib/say.mjs';
import { run } from './run.mjs';

/** Hosts get a renewed key through apt only while their copy is valid, so they need time for an upgrade. */
const warningDays = 180;

/** OpenPGP's numbers for MD5, SHA-1 and RIPEMD-160. */
const weakDigests = ['1', '2', '3'];
const algorithms = { rsa: '1', dsa: '17' };

/**
 * @param {string} name what gpg accepts as the name of a key
 * @returns the fingerprint of that key
 * @throws Problem unless gpg has exactly one such key, can sign with it, and apt will accept its signatures
 */
export function signingKey(name) {
  try {
    const listed = run('gpg', ['--batch', '--with-colons', '--list-secret-keys', '--', name]);
    const keys = [...listed.matchAll(/^sec:.*\nfpr:+(\w+)/gm)].map(([, fingerprint]) => fingerprint);
    if (keys.length !== 1) throw new Problem(`Choose one of these keys: ${keys.join(', ')}`);
    const [key] = keys;
    // gpg may sign with a subkey. apt then needs both it and the primary key to be valid.
    const [, signer] = /SIG_CREATED .* (\w+)$/m.exec(signed('/dev/null', key, ['--status-fd=1']));
    for (const part of partsOf(key)) {
      if ([key, signer].includes(part.fingerprint)) requireAcceptable(key, part);
    }
    return key;
  } catch (error) {
    if (!(error instanceof Problem)) throw error;
    throw new Problem([
      `cannot sign the repository with the key '${name}'.`,
      ...error.lines,
      'To see your keys, run: gpg --list-secret-keys',
    ]);
  }
}

function requireAcceptable(key, { fingerprint, algorithm, bits, expires, digest }) {
  if (algorithm === algorithms.dsa || (algorithm === algorithms.rsa && bits < 2048)) {
    throw new Problem(
      "It is too weak for apt. Create another one: gpg --quick-generate-key 'pgcm packages' ed25519 sign never",
    );
  }
  const subkey = fingerprint === key ? '' : ` ${fingerprint}`;
  const renew = `To renew it, run: gpg --cert-digest-algo SHA512 --quick-set-expire ${key} 3y${subkey}`;
  if (weakDigests.includes(digest))
    throw new Problem(
      `It is certified with SHA-1 or a weaker digest, which newer versions of apt reject. ${renew}`,
    );
  const days = Math.ceil((expires - Date.now() / 1000) / 86_400);
  if (days < warningDays) {
    say(
      `warning: the signing key expires within ${days} days, and apt then rejects the repository. ${renew}`,
    );
  }
}

/** The primary key and its subkeys, each with the time and digest of its latest self-signature. Times are in seconds. */
function partsOf(key) {
  const listed = run('gpg', ['--batch', '--with-colons', '--list-sigs', key]);
  const parts = [];
  // The file DETAILS of GnuPG explains the fields.
  for (const fields of listed.split('\n').map((line) => line.split(':'))) {
    const [type, , bits, algorithm, keyId, created, expires] = fields;
    const part = parts.at(-1);
    if (type === 'pub' || type === 'sub') {
      parts.push({ algorithm, bits: Number(bits), expires: Number(expires) || Infinity, signedAt: 0 });
    } else if (type === 'fpr') {
      part.fingerprint = fields[9];
    } else if (['sig', 'rev'].includes(type) && key.endsWith(keyId) && Number(created) >= part.signedAt) {
      part.signedAt = Number(created);
      part.digest = fields[15];
    }
  }
  return parts;
}

/** @returns {{text: string, changedAt: number}} the public key, and the time of its last change in seconds */
export function publicKey(key) {
  return {
    text: run('gpg', ['--batch', '--armor', '--export', key]),
    changedAt: Math.max(...partsOf(key).map(({ signedAt }) => signedAt)),
  };
}

/** @returns the text of the file with its signature */
export function signed(file, key, flags = []) {
  const signing = ['--batch', '--local-user', key, '--digest-algo=SHA512', '--output=-', ...flags];
  return run('gpg', [...signing, '--clearsign', file]);
}
