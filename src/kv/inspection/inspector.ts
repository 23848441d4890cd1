import type {
  LeaseListRequest,
  LeaseListResponse,
  LocksRequest,
  LocksResponse,
} from '../../wire/admin/locks.ts'
import type { UsageReport, UsageRequest } from '../../wire/admin/usage.ts'
import type { KeyRangeSet } from '../access/key-ranges.ts'
import type { KeySpace, StoreContents } from '../key-space.ts'
import type { LongWork } from '../long-work.ts'
import type { Inspector } from '../types.ts'
import { scanLeases, scanLocks } from './leases.ts'
import { UsageScan } from './usage.ts'

export class StoreInspector implements Inspector {
  readonly #contents: StoreContents
  readonly #keys: KeySpace
  readonly #compactedRevision: () => number

  constructor(contents: StoreContents, keys: KeySpace, compactedRevision: () => number) {
    this.#contents = contents
    this.#keys = keys
    this.#compactedRevision = compactedRevision
  }

  usage(request: UsageRequest, permitted: KeyRangeSet | undefined, maxWork?: number): LongWork<UsageReport> {
    const source = { ...this.#contents, compactedRevision: this.#compactedRevision }
    return new UsageScan(source, request, permitted).run(maxWork)
  }

  locks(request: LocksRequest, permitted: KeyRangeSet | undefined): LongWork<LocksResponse> {
    return scanLocks({ keys: this.#keys, leases: this.#contents.leases, permitted }, request)
  }

  leases(request: LeaseListRequest, permitted: KeyRangeSet | undefined): LongWork<LeaseListResponse> {
    return scanLeases({ keys: this.#keys, leases: this.#contents.leases, permitted }, request)
  }
}
