import { createPrivateKey } from 'node:crypto';
import { z } from 'zod';

function isRsaKey(pem: string): boolean {
  try {
    return createPrivateKey({ key: pem, passphrase: '' }).asymmetricKeyType === 'rsa';
  } catch {
    return false;
  }
}

/** The fields that pgBackRest reads from the key file of a Google service account. */
export const serviceKey = z.object({
  client_email: z.string().regex(/^[\w.+-]{1,200}@[\w.-]{1,200}$/),
  private_key: z.string().max(8_000).refine(isRsaKey),
  token_uri: z.string().regex(/^https:\/\/[!-~]{1,200}$/),
});
