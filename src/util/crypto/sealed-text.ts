import { createHmac } from 'node:crypto';
import { SEALED } from '../../domain/operations/spec-secrets.js';
import { seal, unseal } from './seal.js';

/** Encrypts a single text within a record, with a key that comes from one of a database host. */

/** Releases that cannot read such texts do not report this key. */
export const textKey = (hostKey: Buffer): Buffer => digest(hostKey, 'texts');

const digest = (key: Buffer, text: string): Buffer => createHmac('sha256', key).update(text).digest();

/** The nonce comes from the text, so that equal texts stay equal. */
export function sealText(text: string, hostKey: Buffer): string {
  return SEALED + seal(text, textKey(hostKey), digest(digest(hostKey, 'nonces'), text));
}

/** @returns undefined if none of the keys fits */
export function openText(sealed: string, hostKeys: readonly Buffer[]): string | undefined {
  return hostKeys.flatMap((key) => unseal(sealed.slice(SEALED.length), textKey(key)) ?? [])[0];
}
