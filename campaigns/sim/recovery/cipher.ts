import { createHash } from 'node:crypto'
import type { Content } from '../../../src/backup/archive/stores/object-store.ts'
import { DamagedDataError, InvalidArgumentError } from '../../../src/common/errors.ts'
import type { Cipher } from '../../../src/backup/encryption.ts'

const MAC_BYTES = 32

/** Small and odd, so that chunks do not line up with the frames around them. */
const CHUNK_BYTES = 509

/** The public key with this number. */
export function recipientOf(number: number): string {
  return `age1sim${String(number).padStart(4, '0')}`
}

/** The private key for a public key. */
export function identityOf(recipient: string): string {
  return `secret of ${recipient}`
}

/** The public keys that appear anywhere in an object. */
export function recipientsIn(content: Buffer): string[] {
  return [...new Set(content.toString('latin1').match(/age1sim\d{4}/g))]
}

/**
 * Replaces age, which is randomized and uses other threads. A file is a line of recipients, a MAC, and the content
 * masked with a key stream. It hides the content from any reader but `decrypt`, and is not meant to be secure.
 */
export const SIMULATED_CIPHER: Cipher = Object.freeze({
  async *encrypt(recipients: readonly string[], content: Content): AsyncGenerator<Uint8Array> {
    if (recipients.length === 0) throw new Error('there are no recipients to encrypt to')
    const header = Buffer.from(`${recipients.join()}\n`)
    const plain = await bytesOf(content)
    const mac = macOf(header, plain)
    yield* chunksOf(Buffer.concat([header, mac, mask(plain, mac)]))
  },

  async *decrypt(identities: readonly string[], content: Content, name: string): AsyncGenerator<Uint8Array> {
    const file = await bytesOf(content)
    const header = file.subarray(0, file.indexOf('\n') + 1)
    if (!recipientsIn(header).some((recipient) => identities.includes(identityOf(recipient))))
      throw new InvalidArgumentError(`${name} is encrypted to another key.`)
    const mac = file.subarray(header.length, header.length + MAC_BYTES)
    const plain = mask(file.subarray(header.length + MAC_BYTES), mac)
    if (!macOf(header, plain).equals(mac)) throw new DamagedDataError(`${name} is damaged: MAC mismatch.`)
    yield* chunksOf(plain)
  },
})

function macOf(header: Buffer, plain: Buffer): Buffer {
  return createHash('sha256').update(header).update(plain).digest()
}

function mask(bytes: Buffer, seed: Buffer): Buffer {
  const masked = createHash('shake128', { outputLength: bytes.length }).update(seed).digest()
  for (let i = 0; i < bytes.length; i++) masked[i] = masked[i]! ^ bytes[i]!
  return masked
}

async function bytesOf(content: Content): Promise<Buffer> {
  const chunks: Uint8Array[] = []
  for await (const chunk of content) chunks.push(chunk)
  return Buffer.concat(chunks)
}

function* chunksOf(bytes: Buffer): Generator<Buffer> {
  for (let at = 0; at < bytes.length; at += CHUNK_BYTES) yield bytes.subarray(at, at + CHUNK_BYTES)
}
