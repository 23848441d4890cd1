import { createPrivateKey, X509Certificate } from 'node:crypto'
import { encodingOf } from './text.ts'

// Parses PEM files the way people actually save and concatenate them. When OpenSSL cannot parse a block, for example
// because there is no line break between two blocks, it silently ignores the rest of the file. So it is only given
// what has been parsed here.

/** The start of a block that has been commented out, such as a retired CA. */
const COMMENTED_BEGIN = /^[^\S\r\n]*(?:#|;|\/\/)[#;/ \t]*-----BEGIN /gm

/** A block that starts a line or follows another block, and not one that a comment mentions. */
const BLOCK = /-----BEGIN (?<=(?:^|-----)\s*-----BEGIN )([A-Z\d ]+)-----[^-]*-----END \1-----/gm

const KEY_BEGIN = /-----BEGIN ([A-Z ]*PRIVATE KEY)-----\s*(Proc-Type:)?/

/** Decodes a file as text. CA bundles contain comments in many encodings, which are harmless. */
export function textOf(bytes: Uint8Array): string {
  return new TextDecoder(encodingOf(bytes)).decode(bytes)
}

/**
 * Returns the blocks with a label, such as `X509 CRL`, normalized to OpenSSL's format. Throws if there are none, or
 * if one is unterminated. Blocks that are commented out count only if there are no others.
 */
export function blocksIn(pem: string, label: string): readonly string[] {
  const [begin, end] = [`-----BEGIN ${label}-----`, `-----END ${label}-----`]
  const active = pem.replaceAll(COMMENTED_BEGIN, '')
  const [, ...parts] = (active.includes(begin) ? active : pem).split(begin)
  if (parts.length === 0) throw new Error(`it has no ${begin} line, so it is not in PEM format`)
  return parts.map((part, index) => {
    const [content = ''] = part.split('-----', 1)
    if (!part.startsWith(end, content.length))
      throw new Error(`${describeBlock(index, parts)} has no ${end} line`)
    const lines = content.replaceAll(/\s/g, '').match(/.{1,64}/g) ?? []
    return [begin, ...lines, end, ''].join('\n')
  })
}

/** Returns all certificates. Throws if there are none, or if one is invalid. */
export function certificatesIn(pem: string): readonly X509Certificate[] {
  // OpenSSL also uses other labels for certificates.
  const normalized = pem.replaceAll(
    /-----(BEGIN|END) (?:TRUSTED|X509) CERTIFICATE-----/g,
    '-----$1 CERTIFICATE-----',
  )
  const blocks = blocksIn(normalized, 'CERTIFICATE')
  return blocks.map((block, index) => {
    try {
      return new X509Certificate(block)
    } catch (error) {
      throw new Error(`${describeBlock(index, blocks)} cannot be read: ${(error as Error).message}`, {
        cause: error,
      })
    }
  })
}

/** Reads a file in DER or PEM format. Throws if it has no valid certificate. */
export function firstCertificateIn(bytes: Uint8Array): X509Certificate {
  try {
    return new X509Certificate(bytes)
  } catch {
    return certificatesIn(textOf(bytes))[0]!
  }
}

/** Normalizes the blocks of a file that goes to OpenSSL unchecked. Text without a block is returned as it is. */
export function normalizePem(pem: string): string {
  return Array.from(pem.matchAll(BLOCK), ([block, label]) => blocksIn(block, label!)[0]).join('') || pem
}

/**
 * Returns the private key, even if the file also has certificates. Throws if there is none, or if it is
 * password-protected.
 */
export function privateKeyIn(pem: string): string {
  const normalized = normalizePem(pem)
  const text = KEY_BEGIN.test(normalized) ? normalized : pem
  const [, label = 'PRIVATE KEY', header] = KEY_BEGIN.exec(text) ?? []
  if (label.startsWith('ENCRYPTED') || header !== undefined)
    throw new Error('the key has a password: remove it with `openssl pkey -in FILE -out NEW_FILE`')
  const key = blocksIn(text, label)[0]!
  return createPrivateKey(key).export({ type: 'pkcs8', format: 'pem' }).toString()
}

function describeBlock(index: number, { length }: readonly unknown[]): string {
  return length === 1 ? 'its block' : `block ${index + 1} of ${length}`
}
