import type { LeaseInfo } from '../../client/leases/lease-admin.ts'
import type { CliContext } from '../context.ts'
import { jsonEntry, type PrintableEntry } from '../input/values.ts'
import { KeyWarning } from './key-names.ts'

export const KEEP_TTL_HELP =
  'record the remaining time of expiring keys, so that they still expire after an import'

export type Lifetime = Pick<LeaseInfo, 'ttlMs' | 'leftMs'>

/** Formats the lines that `balsa import` reads, and notes the lifetimes that they lack. */
export class ExportRecords {
  readonly #keepTtl: boolean
  readonly #dropped = new KeyWarning(
    (keys) => `${keys} will no longer expire once imported. To keep TTLs, run this command with --keep-ttl`,
  )
  readonly #ended = new KeyWarning((keys) => `an import will skip ${keys} whose lease has ended`)

  constructor(keepTtl = false) {
    this.#keepTtl = keepTtl
  }

  /** @param lifetime undefined if the entry's lease has ended */
  line(entry: PrintableEntry, hasLease: boolean, lifetime: Lifetime | undefined): string {
    const expiry = hasLease && this.#expiry(entry.key, lifetime)
    return `${JSON.stringify({ ...jsonEntry(entry, 'utf8'), ...expiry })}\n`
  }

  async printWarnings(context: CliContext): Promise<void> {
    await this.#dropped.print(context)
    await this.#ended.print(context)
  }

  #expiry(key: Uint8Array, lifetime: Lifetime | undefined): object {
    if (!this.#keepTtl) {
      this.#dropped.add(key)
      return {}
    }
    const { ttlMs, leftMs } = lifetime ?? { ttlMs: null, leftMs: 0 }
    if (leftMs === 0) this.#ended.add(key)
    return { ttlMs, leftMs }
  }
}
