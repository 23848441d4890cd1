import { methodOfRead, methodOfWrite } from '../../replica/store.ts'
import type { CallStatus } from '../../rpc/trailers.ts'
import { KV_METHODS } from '../../services/kv-methods.ts'
import {
  type Caller,
  detailOf,
  type LeaderMethod,
  RoutedRequest,
  type Ways,
} from '../../services/routed-request.ts'
import { type ErrorDetail, toError } from '../../wire/error-detail.ts'
import { type KeyRange, prefixEnd, type RangeQuery, type RangeRest, WHOLE_RANGE } from '../../wire/range.ts'
import type { Consistency, ReadAnswer, ReadRequest } from '../../wire/reads.ts'
import type { Command, CommandResult, KeyEntry, Operation } from '../../wire/types.ts'
import { commandOf, NO_SESSION } from '../../wire/unary/header.ts'

/** A request waits this long for a leader, in milliseconds: enough for an election. */
const PATIENCE_MS = 3000

/** The range of all keys with a prefix. */
export function prefixRange(prefix: Uint8Array): KeyRange {
  return { from: prefix, to: prefixEnd(prefix) }
}

/** The store as the console asks it, with the caller's rights. All methods reject with a BalsaError. */
export class ConsoleStore {
  readonly #ways: Ways
  readonly #consistency: Consistency

  constructor(ways: Ways, consistency: Consistency) {
    this.#ways = ways
    this.#consistency = consistency
  }

  write(caller: Caller, operation: Operation): Promise<CommandResult> {
    const method = KV_METHODS[methodOfWrite(operation)] as LeaderMethod<Command, CommandResult>
    return new ConsoleRequest(
      this.#ways,
      method,
      commandOf(NO_SESSION, operation),
      caller,
      PATIENCE_MS,
    ).answer()
  }

  read(caller: Caller, fields: Partial<ReadRequest>): Promise<ReadAnswer> {
    const request = { keys: [], consistency: this.#consistency, revision: 0, ...fields }
    const method = KV_METHODS[methodOfRead(request)] as LeaderMethod<ReadRequest, ReadAnswer>
    return new ConsoleRequest(this.#ways, method, request, caller, PATIENCE_MS).answer()
  }

  async range(
    caller: Caller,
    query: KeyRange & Partial<RangeQuery>,
    at = 0,
  ): Promise<RangeRest & { revision: number; entries: KeyEntry[] }> {
    const { revision, entries, rest } = await this.read(caller, {
      range: { ...WHOLE_RANGE, ...query },
      revision: at,
    })
    return { revision, entries: [...entries] as KeyEntry[], more: false, count: 0, ...rest }
  }
}

class ConsoleRequest<Request, Answer> extends RoutedRequest<Request, Answer> {
  #resolve!: (answer: Answer) => void
  #reject!: (error: unknown) => void

  answer(): Promise<Answer> {
    return new Promise((resolve, reject) => {
      this.#resolve = resolve
      this.#reject = reject
      this.ask()
    })
  }

  protected encoded(): Uint8Array {
    return this.method.request.encode(this.request)
  }

  answered(answer: Answer): void {
    this.#resolve(answer)
  }

  protected answeredByLeader(response: Uint8Array): void {
    try {
      this.#resolve(this.method.response.decode(response))
    } catch (error) {
      this.#reject(error)
    }
  }

  protected refusedByLeader(why: CallStatus): void {
    const detail = detailOf(why)
    if (!this.asksAgain(detail)) this.failed(detail)
  }

  protected failed(detail: ErrorDetail): void {
    this.#reject(toError(detail, { write: !this.method.isRead }))
  }
}
