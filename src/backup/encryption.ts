import { InvalidArgumentError } from '../common/errors.ts'
import * as age from './age.ts'

export type Content = Iterable<Uint8Array> | AsyncIterable<Uint8Array>

/**
 * Public-key encryption of a stream. Errors of `content` propagate unchanged, and `content` is closed when the reader
 * stops early.
 */
export interface Cipher {
  /** @param recipients public keys that have passed `checkRecipients` */
  encrypt(recipients: readonly string[], content: Content): AsyncIterable<Uint8Array>
  /**
   * Yields only authenticated bytes, but detects truncation only at the end.
   *
   * @param identities private keys, of which one must match
   * @param name what to call the content in errors
   * @throws InvalidArgumentError if no identity matches
   * @throws DamagedDataError if the content was altered or truncated
   */
  decrypt(identities: readonly string[], content: Content, name: string): AsyncIterable<Uint8Array>
}

/** Every encrypted file repeats its key once per recipient. */
const MAX_RECIPIENTS = 20

/** The age format (https://age-encryption.org/v1). Loads the library on first use. */
export const AGE: Cipher = { encrypt: age.encrypt, decrypt: age.decrypt }

/**
 * Validates public keys, and returns them sorted and without duplicates.
 *
 * @param current the keys of a running archive, which stay valid even if they are of both kinds
 * @throws InvalidArgumentError, which never quotes anything that may be a secret
 */
export async function checkRecipients(
  texts: readonly string[],
  current: readonly string[] = [],
): Promise<string[]> {
  const recipients = [...new Set(texts)].sort()
  if (recipients.length > MAX_RECIPIENTS)
    throw new InvalidArgumentError(`too many public keys: ${recipients.length} (maximum: ${MAX_RECIPIENTS})`)
  for (const text of recipients) {
    const problem = await recipientProblem(text)
    if (problem !== undefined) throw new InvalidArgumentError(problem)
  }
  if (isMixed(recipients) && recipients.join() !== current.join())
    throw new InvalidArgumentError(
      'cannot encrypt to both post-quantum (age1pq1…) and classic keys, because a classic key would remove the post-quantum protection: use keys of one kind',
    )
  return recipients
}

/** Whether there are both post-quantum and classic keys. */
export function isMixed(recipients: readonly string[]): boolean {
  return new Set(recipients.map((key) => key.startsWith('age1pq1'))).size > 1
}

/** Explains why the text is not a usable public key. Undefined if it is one. */
export async function recipientProblem(text: string): Promise<string | undefined> {
  if (/AGE-SECRET-KEY-/i.test(text))
    return 'expected a public key (age1…), but got a private key. `balsa keygen --public FILE` prints its public key'
  const unsupported = unsupportedKind(text)
  if (unsupported !== undefined) return unsupported
  if (!/^age1[a-z\d]*$/.test(text)) return 'not an age public key, which starts with age1'
  if (await age.isRecipient(text)) return undefined
  return `invalid public key ${abbreviateKey(text)}: it is mistyped or incomplete`
}

/** Explains why the text is not a usable private key, without quoting it. Undefined if it is one. */
export async function identityProblem(text: string): Promise<string | undefined> {
  const unsupported = unsupportedKind(text)
  if (unsupported !== undefined) return unsupported
  if (text.startsWith('age1')) return 'expected a private key (AGE-SECRET-KEY-1…), but got a public key'
  if (!text.startsWith('AGE-SECRET-KEY-')) return 'not an age private key, which starts with AGE-SECRET-KEY-1'
  if ((await age.recipientOf(text)) !== undefined) return undefined
  return 'invalid private key: it is mistyped or incomplete'
}

/** Shortens post-quantum public keys, which have almost 2,000 characters. */
export function abbreviateKey(recipient: string): string {
  return recipient.length > 80 ? `${recipient.slice(0, 40)}…${recipient.slice(-8)}` : recipient
}

function unsupportedKind(text: string): string | undefined {
  const advice = 'are not supported: create a key with `balsa keygen FILE`'
  if (/^(ssh-|ecdsa-|sk-)\S+ AAAA|^-----BEGIN [A-Z ]*(PRIVATE|PUBLIC) KEY/.test(text))
    return `SSH, PEM and PGP keys ${advice}`
  // The separator of Bech32 is the last 1, so a plugin's name stands between two of them.
  if (/^AGE-PLUGIN-|^age1(?!pq1)[a-z][a-z\d-]{1,20}1[a-z\d]{50}/.test(text))
    return `age plugin keys, such as those of hardware tokens, ${advice}`
  return undefined
}
