import type { X509Certificate } from 'node:crypto'
import { blocksIn } from './pem.ts'

/**
 * An authority's list of the certificates that it has revoked (RFC 5280, section 5). OpenSSL checks each handshake against it. But Node
 * does not show its content. That is needed to find the open connections of revoked certificates, and to warn before the list expires.
 */
export class RevocationList {
  readonly pem: string
  /** The time at which it was made, and that at which it expires, in milliseconds since 1970. */
  readonly madeAt: number
  readonly expiresAt: number
  readonly #issuer: Buffer
  readonly #serialNumbers: ReadonlySet<string>

  /** Throws an Error if it is not a list in PEM form. */
  constructor(pem: string) {
    this.pem = pem
    const [, ...signed] = fieldsOf(Buffer.from(pem.replaceAll(/-----.*?-----/g, ''), 'base64'), INTEGER)
    const [issuer, madeAt, next, ...rest] = signed
    if (issuer?.tag !== SEQUENCE || madeAt === undefined)
      throw new Error('it is not a revocation list')
    const hasEnd = next?.tag === UTC_TIME || next?.tag === GENERALIZED_TIME
    const entries = hasEnd ? rest[0] : next
    this.#issuer = issuer.whole
    this.madeAt = timeOf(madeAt)
    this.expiresAt = hasEnd ? timeOf(next) : Infinity
    this.#serialNumbers = new Set(
      entries?.tag === SEQUENCE
        ? valuesIn(entries.content).map(({ content }) => valuesIn(content)[0]!.content.toString('hex'))
        : [],
    )
  }

  /** Reads all lists of a file. Throws an Error if there is none, or if one is wrong. */
  static allIn(pem: string): readonly RevocationList[] {
    return blocksIn(pem, 'X509 CRL').map((block) => new RevocationList(block))
  }

  /** True if this authority has made the list. */
  isOf({ raw }: Pick<X509Certificate, 'raw'>): boolean {
    const [, , , , subject] = fieldsOf(raw, VERSION)
    return subject!.whole.equals(this.#issuer)
  }

  /** True if a certificate is revoked. */
  has({ raw }: Pick<X509Certificate, 'raw'>): boolean {
    const [serialNumber, , issuer] = fieldsOf(raw, VERSION)
    return (
      issuer!.whole.equals(this.#issuer) && this.#serialNumbers.has(serialNumber!.content.toString('hex'))
    )
  }
}

const SEQUENCE = 0x30
const INTEGER = 0x02
const UTC_TIME = 0x17
const GENERALIZED_TIME = 0x18
/** The tag of a certificate's version. That of a list is a plain integer. */
const VERSION = 0xa0

/** A value in DER (ITU-T X.690). */
interface Value {
  readonly tag: number
  readonly content: Buffer
  /** The value with its tag and length. */
  readonly whole: Buffer
}

/** The signed fields of a certificate or a list, without the version. Old ones have none. */
function fieldsOf(der: Buffer, version: number): readonly Value[] {
  const [whole] = valuesIn(der)
  const [signed] = valuesIn(whole?.content ?? der)
  const fields = valuesIn(signed?.content ?? der)
  return fields[0]?.tag === version ? fields.slice(1) : fields
}

function valuesIn(der: Buffer): readonly Value[] {
  const values: Value[] = []
  for (let at = 0; at < der.length;) {
    let start = at + 2
    let length = der.readUInt8(at + 1)
    if (length > 0x80) {
      const size = length - 0x80
      length = der.readUIntBE(start, size)
      start += size
    }
    const end = start + length
    if (end > der.length) throw new Error('it is truncated')
    values.push({ tag: der[at]!, content: der.subarray(start, end), whole: der.subarray(at, end) })
    at = end
  }
  return values
}

/** Reads `YYMMDDhhmmssZ`, or the same with four digits for the year (RFC 5280, section 4.1.2.5). */
function timeOf({ tag, content }: Value): number {
  const text = content.toString('latin1')
  const full = tag === UTC_TIME ? `${Number(text.slice(0, 2)) < 50 ? 20 : 19}${text}` : text
  const time = Date.parse(full.replace(/^(....)(..)(..)(..)(..)(..)Z$/, '$1-$2-$3T$4:$5:$6Z'))
  if (Number.isNaN(time)) throw new Error('it contains an invalid time')
  return time
}
