import { isDeepStrictEqual } from 'node:util'
import { formatMessage } from './messages.ts'
import type { Fields, Request, StoreState } from './requests.ts'
import { Store } from './store.ts'

/** A disagreement between the two stores. */
export interface Difference {
  /** The request, or the watch whose events differ. */
  readonly of: Request | string
  readonly etcd: unknown
  readonly balsa: unknown
  /** The state after the request. */
  readonly situation: StoreState
}

export interface ComparisonOptions {
  readonly largeValues?: boolean
  /** Whether to ignore a difference. */
  readonly isKnown?: (difference: Difference) => boolean
}

/** Sends the same requests to two fresh stores. */
export class Comparison implements Disposable {
  /** All requests sent so far. */
  readonly sent: Request[] = []
  /** The first store's state, derived from its responses. */
  situation: StoreState
  readonly #stores: readonly Store[]
  readonly #isKnown: (difference: Difference) => boolean
  /** The highest start revision of any watch. */
  #maxStartRevision = 0

  /** @param addresses etcd's address, then Balsa's */
  constructor(
    addresses: readonly [string, string],
    { largeValues = false, isKnown = () => false }: ComparisonOptions = {},
  ) {
    this.situation = { revision: 1, compactions: [], leases: [], largeValues }
    this.#stores = addresses.map((address) => new Store(address))
    this.#isKnown = isKnown
  }

  /** Sends a request to both stores. */
  async send(request: Request): Promise<Difference | undefined> {
    // Watches deliver events asynchronously, and read previous values only at delivery.
    if (request.method === 'KV.Compact' || 'cancel_request' in request.fields) {
      const difference = await this.settle()
      if (difference !== undefined) return difference
    }
    const difference = await this.#sendToBoth(request)
    const { start_revision: start = Infinity } = createRequestOf(request)
    // Its id is freed once the watch learns that its start revision is compacted.
    const isTooLate = start > 0 && start < (this.situation.compactions.at(-1) ?? 0)
    return difference ?? (isTooLate ? this.settle() : undefined)
  }

  /** Waits until all watches have delivered their events, and compares them. */
  async settle(): Promise<Difference | undefined> {
    // Create a new revision, so that progress notifications for it cannot predate the watches and no watch is still
    // waiting for its start revision.
    do {
      const difference = await this.#sendToBoth({ method: 'KV.Put', fields: { key: '~' } })
      if (difference !== undefined) return difference
    } while (this.situation.revision < this.#maxStartRevision)
    const until = await Promise.all(
      this.#stores.map((store) => store.waitForRevision(this.situation.revision)),
    )
    const late = this.#difference(`all watches, until revision ${this.situation.revision}`, until)
    if (late !== undefined) return late
    const heard = this.#stores.map((store) => store.received)
    for (const watch of new Set(heard.flatMap((told) => [...told.keys()]))) {
      const told = heard.map((each) => each.get(watch) ?? [])
      for (let at = 0; at < Math.max(...told.map(({ length }) => length)); at++) {
        const difference = this.#difference(
          `${watch}, word ${at + 1}`,
          told.map((words) => words[at]),
        )
        if (difference !== undefined) return difference
      }
    }
    return undefined
  }

  [Symbol.dispose](): void {
    for (const store of this.#stores) store[Symbol.dispose]()
  }

  async #sendToBoth(request: Request): Promise<Difference | undefined> {
    this.sent.push(request)
    const answers = await Promise.all(this.#stores.map((store) => store.send(request)))
    this.situation = situationAfter(request, answers[0]!, this.situation)
    this.#maxStartRevision = Math.max(this.#maxStartRevision, createRequestOf(request).start_revision ?? 0)
    return this.#difference(request, answers)
  }

  #difference(of: Difference['of'], [etcd, balsa]: readonly unknown[]): Difference | undefined {
    if (isDeepStrictEqual(etcd, balsa)) return undefined
    const difference = { of, etcd, balsa, situation: this.situation }
    return this.#isKnown(difference) ? undefined : difference
  }
}

function createRequestOf({ fields }: Request): { readonly start_revision?: number } {
  return fields.create_request ?? {}
}

function situationAfter({ method, fields }: Request, response: Fields, before: StoreState): StoreState {
  const { header } = response as { readonly header?: { readonly revision?: string } }
  // The request was refused, or was a message on a stream.
  if (header === undefined) return before
  const revision = Number(header.revision ?? before.revision)
  const others = before.leases.filter((lease) => lease !== fields.ID)
  const after = { ...before, revision }
  if (method === 'KV.Compact')
    return { ...after, compactions: [...before.compactions, fields.revision as number] }
  if (method === 'Lease.LeaseGrant') return { ...after, leases: [...others, fields.ID as number] }
  return method === 'Lease.LeaseRevoke' ? { ...after, leases: others } : after
}

/** Formats a request as one line. */
export function formatRequest({ method, fields, stream }: Request): string {
  return `${method}${stream === undefined ? '' : ` on stream ${stream}`} ${formatMessage(fields)}`
}

/** Formats a difference as a few lines. */
export function formatDifference({ of, etcd, balsa }: Difference): string {
  const what = typeof of === 'string' ? of : formatRequest(of)
  return [what, `  etcd:  ${formatMessage(etcd)}`, `  Balsa: ${formatMessage(balsa)}`].join('\n')
}
