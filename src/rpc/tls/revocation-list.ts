import type { X509Certificate } from 'node:crypto'
import { blocksIn } from '../../common/pem.ts'

/**
 * A certificate revocation list (RFC 5280, section 5). OpenSSL checks every handshake against it, but Node does not
 * expose its contents, which are needed to find open connections with revoked certificates and to warn before the
 * list expires.
 */
export class RevocationList {
  readonly pem: string
  /** When the list was issued and when it expires, in milliseconds since the epoch. */
  readonly issuedAt: number
  readonly expiresAt: number
  readonly #issuer: Buffer
  readonly #serialNumbers: ReadonlySet<bigint>

  /** Throws if `pem` is not a revocation list in PEM format. */
  constructor(pem: string) {
    this.pem = pem
    const [, ...signed] = fieldsOf(Buffer.from(pem.replaceAll(/-----.*?-----/g, ''), 'base64'))
    const [issuer, issuedAt, next, ...rest] = signed
    if (issuer?.tag !== SEQUENCE || issuedAt === undefined) throw new Error('it is not a revocation list')
    const hasExpiry = next?.tag === UTC_TIME || next?.tag === GENERALIZED_TIME
    const entries = hasExpiry ? rest[0] : next
    this.#issuer = issuer.whole
    this.issuedAt = timeOf(issuedAt)
    this.expiresAt = hasExpiry ? timeOf(next) : Infinity
    this.#serialNumbers = new Set(
      entries?.tag === SEQUENCE
        ? valuesIn(entries.content).map(({ content }) => integerOf(valuesIn(content)[0]!))
        : [],
    )
  }

  /** Parses all lists in a file. Throws if there are none, or if one is invalid. */
  static parseAll(pem: string): readonly RevocationList[] {
    return blocksIn(pem, 'X509 CRL').map((block) => new RevocationList(block))
  }

  /** True if the list was issued by this authority. */
  isIssuedBy({ subjectName }: X509Certificate): boolean {
    return subjectName.raw.equals(this.#issuer)
  }

  /** True if a certificate is revoked. */
  has({ issuerName, serialNumber }: X509Certificate): boolean {
    // RFC 5280 forbids negative serial numbers, but some authorities have issued them.
    const serial = serialNumber.startsWith('-')
      ? -BigInt(`0x${serialNumber.slice(1)}`)
      : BigInt(`0x${serialNumber}`)
    return issuerName.raw.equals(this.#issuer) && this.#serialNumbers.has(serial)
  }
}

const SEQUENCE = 0x30
const INTEGER = 0x02
const UTC_TIME = 0x17
const GENERALIZED_TIME = 0x18

/** A DER value (ITU-T X.690). */
interface DerValue {
  readonly tag: number
  readonly content: Buffer
  /** The value including its tag and length. */
  readonly whole: Buffer
}

/** The signed fields of a revocation list, excluding the version, which older formats omit. */
function fieldsOf(der: Buffer): readonly DerValue[] {
  const [outer] = valuesIn(der)
  const [signed] = valuesIn(outer?.content ?? der)
  const fields = valuesIn(signed?.content ?? der)
  return fields[0]?.tag === INTEGER ? fields.slice(1) : fields
}

function valuesIn(der: Buffer): readonly DerValue[] {
  const values: DerValue[] = []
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

function integerOf({ content }: DerValue): bigint {
  return BigInt.asIntN(8 * content.length, BigInt(`0x${content.toString('hex')}`))
}

/** Parses `YYMMDDhhmmssZ`, or the same with a four-digit year (RFC 5280, section 4.1.2.5). */
function timeOf({ tag, content }: DerValue): number {
  const text = content.toString('latin1')
  const full = tag === UTC_TIME ? `${Number(text.slice(0, 2)) < 50 ? 20 : 19}${text}` : text
  const time = Date.parse(full.replace(/^(....)(..)(..)(..)(..)(..)Z$/, '$1-$2-$3T$4:$5:$6Z'))
  if (Number.isNaN(time)) throw new Error('it contains an invalid time')
  return time
}
