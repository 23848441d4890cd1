import type { DecodedBlock, Field } from './hpack.ts'

/** HTTP/1 fields that HTTP/2 forbids (RFC 9113, section 8.2.2). */
const FORBIDDEN: ReadonlySet<string> = new Set([
  ...['connection', 'keep-alive', 'proxy-connection', 'transfer-encoding', 'upgrade'],
])

const REQUEST_PSEUDO_HEADERS: ReadonlySet<string> = new Set([':method', ':scheme', ':path', ':authority'])
const RESPONSE_PSEUDO_HEADERS: ReadonlySet<string> = new Set([':status'])
const NONE: ReadonlySet<string> = new Set()

/**
 * The fields of a request, a response or trailers. Identical headers on a connection may share one object, so values
 * derived from them can be cached in `memo`.
 */
export class Headers {
  readonly fields: readonly Field[]
  /** True if the fields exceeded the size limit. Any of them may be missing. */
  readonly isTruncated: boolean
  readonly #values = new Map<string, string>()
  #isRequest: boolean | undefined
  #isResponse: boolean | undefined
  #isTrailers: boolean | undefined
  memo: unknown = undefined

  constructor({ fields, isTruncated }: DecodedBlock) {
    this.fields = fields
    this.isTruncated = isTruncated
    for (const [name, value] of fields) {
      const existing = this.#values.get(name)
      this.#values.set(name, existing === undefined ? value : `${existing},${value}`)
    }
  }

  /** Returns a field's value, or undefined if it is absent. Multiple values are joined with commas. */
  get(name: string): string | undefined {
    return this.#values.get(name)
  }

  /** True if these are valid request headers (section 8.3.1). */
  get isRequest(): boolean {
    this.#isRequest ??=
      [':method', ':scheme', ':path'].every((name) => this.#values.get(name)) &&
      this.#isWellFormed(REQUEST_PSEUDO_HEADERS)
    return this.#isRequest
  }

  /** True if these are valid response headers (section 8.3.2). */
  get isResponse(): boolean {
    return (this.#isResponse ??= this.#values.has(':status') && this.#isWellFormed(RESPONSE_PSEUDO_HEADERS))
  }

  /** True if these are valid trailers (section 8.1). */
  get isTrailers(): boolean {
    return (this.#isTrailers ??= this.#isWellFormed(NONE))
  }

  /** @param pseudo the allowed pseudo-header fields, each at most once and before all regular fields */
  #isWellFormed(pseudo: ReadonlySet<string>): boolean {
    const seen = new Set<string>()
    let allowsPseudo = true
    for (const [name, value] of this.fields) {
      if (name.startsWith(':')) {
        if (!allowsPseudo || !pseudo.has(name) || seen.has(name)) return false
        seen.add(name)
      } else {
        allowsPseudo = false
        if (name === '' || /[^\x21-\x40\x5b-\x7e]/.test(name) || FORBIDDEN.has(name)) return false
        if (name === 'te' && value !== 'trailers') return false
      }
      if (/[\0\r\n]/.test(value)) return false
    }
    return true
  }
}
