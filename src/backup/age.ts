import { setImmediate as nextTurn } from 'node:timers/promises'
import type { Recipient, Stanza } from 'age-encryption'
import { DamagedDataError, InvalidArgumentError } from '../common/errors.ts'
import { loadPackage } from '../workarounds/load-package.ts'

// Not imported from encryption.ts, which imports this file.
type Content = Iterable<Uint8Array> | AsyncIterable<Uint8Array>

/** The cipher runs in JavaScript, so the event loop gets a turn after this many bytes (about a millisecond). */
const SLICE_BYTES = 64 * 1024

/** See `Cipher.encrypt`. */
export async function* encrypt(recipients: readonly string[], content: Content): AsyncGenerator<Uint8Array> {
  // The library would write a file that nobody can decrypt.
  if (recipients.length === 0) throw new InvalidArgumentError('encryption requires a public key')
  const encrypter = new (loadPackage('age').Encrypter)()
  encrypter.addRecipient(combine(recipients))
  yield* transform(
    content,
    (input) => encrypter.encrypt(input),
    (error) => error,
  )
}

/**
 * Makes one recipient of all keys. The library refuses separate ones that mix post-quantum and classic keys, but an archive
 * may have stored such keys, and each must go on opening it. `checkRecipients` refuses new mixtures.
 */
function combine(keys: readonly string[]): Recipient {
  const parser = new (loadPackage('age').Encrypter)()
  for (const key of keys) parser.addRecipient(key)
  // The library exports no other way to parse a key.
  const recipients = parser['recipients'] as Recipient[]
  return {
    wrapFileKey: async (fileKey) =>
      (await Array.fromAsync(recipients, (recipient) => recipient.wrapFileKey(fileKey))).flat(),
  }
}

/** See `Cipher.decrypt`. */
export async function* decrypt(
  identities: readonly string[],
  content: Content,
  name: string,
): AsyncGenerator<Uint8Array> {
  const { Decrypter } = loadPackage('age')
  const decrypter = new Decrypter()
  try {
    for (const identity of identities) decrypter.addIdentity(identity)
  } catch {
    // The library's message may quote the key.
    throw new InvalidArgumentError(`cannot decrypt ${name}: invalid private key`)
  }
  // Identities are tried in order, so this one is reached only if the header is well-formed and no key matches.
  let unmatchedTypes: string[] | undefined
  decrypter.addIdentity({
    unwrapFileKey(stanzas: Stanza[]) {
      unmatchedTypes = stanzas.map(({ args }) => args[0] ?? '')
      return null
    },
  })
  yield* transform(
    content,
    (input) => decrypter.decrypt(input),
    (cause) =>
      unmatchedTypes === undefined
        ? new DamagedDataError(
            `${name} is damaged or incomplete: its encrypted content fails authentication.`,
            {
              cause,
            },
          )
        : new InvalidArgumentError(describeMismatch(name, unmatchedTypes, identities.length)),
  )
}

function describeMismatch(name: string, types: readonly string[], identityCount: number): string {
  if (!types.some((type) => type === 'X25519' || type === 'mlkem768x25519')) {
    const kind = types.includes('scrypt') ? 'with a passphrase' : 'to an SSH or plugin key'
    return `${name} is encrypted ${kind}, which Balsa does not support. Decrypt it with \`age --decrypt\``
  }
  if (identityCount === 0) return `${name} is encrypted: specify its private key with --identity FILE`
  const given = identityCount === 1 ? 'the one' : `the ${identityCount}`
  return `wrong key: ${name} is encrypted to a different key than ${given} given with --identity`
}

/** Runs the content through one of the library's web streams. `explain` translates the library's own errors. */
async function* transform(
  content: Content,
  open: (input: ReadableStream<Uint8Array>) => Promise<ReadableStream<Uint8Array>>,
  explain: (error: unknown) => unknown,
): AsyncGenerator<Uint8Array> {
  const slices = slice(content)
  const source: { isReading: boolean; failure?: { error: unknown } } = { isReading: false }
  const pull = async (controller: ReadableStreamDefaultController<Uint8Array>): Promise<void> => {
    source.isReading = true
    const next = await slices
      .next()
      .catch((error: unknown) => {
        source.failure = { error }
        throw error
      })
      .finally(() => (source.isReading = false))
    if (next.done === true) controller.close()
    else controller.enqueue(next.value)
  }
  try {
    yield* await open(new ReadableStream<Uint8Array>({ pull }, { highWaterMark: 0 }))
  } catch (error) {
    throw source.failure === undefined ? explain(error) : source.failure.error
  } finally {
    // The streams read ahead, and a pending read from a pipe or the network may never end.
    const isReading = source.isReading
    const closed = slices.return(undefined).catch(() => {})
    if (!isReading) await closed
  }
}

async function* slice(content: Content): AsyncGenerator<Uint8Array, undefined> {
  let bytesThisTurn = 0
  for await (const chunk of content) {
    for (let start = 0; start < chunk.length; start += SLICE_BYTES) {
      // A copy, because the streams read ahead and the source may reuse its buffer.
      const part = new Uint8Array(chunk.subarray(start, start + SLICE_BYTES))
      yield part
      bytesThisTurn += part.length
      if (bytesThisTurn < SLICE_BYTES) continue
      bytesThisTurn = 0
      await nextTurn()
    }
  }
}

/** Encrypts to the key, because some well-formed keys are not usable points of the curve. */
export async function isRecipient(text: string): Promise<boolean> {
  const { Encrypter } = loadPackage('age')
  try {
    const encrypter = new Encrypter()
    encrypter.addRecipient(text)
    await encrypter.encrypt('')
    return true
  } catch {
    return false
  }
}

/** The public key of a private key. Undefined if the private key is invalid. */
export function recipientOf(identity: string): Promise<string | undefined> {
  return loadPackage('age')
    .identityToRecipient(identity)
    .catch(() => undefined)
}

export function generateIdentity(): Promise<string> {
  return loadPackage('age').generateX25519Identity()
}
