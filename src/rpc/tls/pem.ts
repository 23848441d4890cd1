import { createPrivateKey, X509Certificate } from 'node:crypto'
import { encodingOf } from '../../text.ts'

// PEM files as people save and join them. Where OpenSSL does not understand a block, it ignores the rest of the file without a word, for
// example if there is no line break between two blocks. So it is given only what was read here.

/** The text of a file. Lists of authorities have comments in many encodings, which do no harm. */
export function textOf(bytes: Uint8Array): string {
  return new TextDecoder(encodingOf(bytes)).decode(bytes)
}

/** The blocks with a label, such as `X509 CRL`, each as OpenSSL writes it. Throws an Error if there is none, or one without its end. */
export function blocksIn(pem: string, label: string): readonly string[] {
  const [begin, end] = [`-----BEGIN ${label}-----`, `-----END ${label}-----`]
  const [, ...parts] = pem.split(begin)
  if (parts.length === 0) throw new Error(`it has no ${begin} line, so it is not in PEM format`)
  return parts.map((part, index) => {
    const [content = ''] = part.split('-----', 1)
    if (!part.startsWith(end, content.length)) throw new Error(`${nth(index, parts)} has no ${end} line`)
    const lines = content.replaceAll(/\s/g, '').match(/.{1,64}/g) ?? []
    return [begin, ...lines, end, ''].join('\n')
  })
}

/** All certificates. Throws an Error if there is none, or if one is wrong. */
export function certificatesIn(pem: string): readonly X509Certificate[] {
  // OpenSSL has other labels for them, too.
  const plain = pem.replaceAll(
    /-----(BEGIN|END) (?:TRUSTED|X509) CERTIFICATE-----/g,
    '-----$1 CERTIFICATE-----',
  )
  const blocks = blocksIn(plain, 'CERTIFICATE')
  return blocks.map((block, index) => {
    try {
      return new X509Certificate(block)
    } catch (error) {
      throw new Error(`${nth(index, blocks)} cannot be read: ${(error as Error).message}`, { cause: error })
    }
  })
}

/** The private key, also beside certificates. Throws an Error if there is none, or if it has a password. */
export function privateKeyIn(pem: string): string {
  const key = pem.slice(Math.max(0, pem.search(/-----BEGIN [A-Z ]*PRIVATE KEY-----/)))
  return createPrivateKey(key).export({ type: 'pkcs8', format: 'pem' }).toString()
}

function nth(index: number, { length }: readonly unknown[]): string {
  return length === 1 ? 'its block' : `block ${index + 1} of ${length}`
}
