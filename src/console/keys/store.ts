import type { Caller } from '../../rpc/message-stream.ts'
import { methodOfRead, methodOfWrite } from '../../requests/kv-methods.ts'
import type { Method } from '../../requests/request.ts'
import type { Router } from '../../requests/router.ts'
import { toError } from '../../wire/errors/error-detail.ts'
import {
  type KeyRange,
  prefixEnd,
  type RangeQuery,
  type ReadExtras,
  WHOLE_RANGE,
} from '../../wire/keys/range.ts'
import type { Consistency, ReadResponse, ReadRequest } from '../../wire/keys/reads.ts'
import type { CommandResult, KeyEntry, Operation } from '../../wire/types.ts'
import { commandOf, NO_SESSION } from '../../wire/unary/header.ts'

/** The time that a request waits for a leader beyond an election, in milliseconds. */
const LEADER_WAIT_MS = 1000

/** The range of all keys with a prefix. */
export function prefixRange(prefix: Uint8Array): KeyRange {
  return { from: prefix, to: prefixEnd(prefix) }
}

/** The console's access to the store, with the caller's permissions. All methods reject with a BalsaError. */
export class ConsoleStore {
  readonly #router: Router
  readonly #consistency: Consistency

  constructor(router: Router, consistency: Consistency) {
    this.#router = router
    this.#consistency = consistency
  }

  write(caller: Caller, operation: Operation): Promise<CommandResult> {
    return this.#submit(methodOfWrite(operation), commandOf(NO_SESSION, operation), caller)
  }

  read(caller: Caller, fields: Partial<ReadRequest>): Promise<ReadResponse> {
    const request = { keys: [], consistency: this.#consistency, revision: 0, ...fields }
    return this.#submit(methodOfRead(request), request, caller)
  }

  #submit<Body, Result>(method: Method<Body, Result>, body: Body, caller: Caller): Promise<Result> {
    return new Promise((succeeded, reject) => {
      this.#router.submit<Body, Result>(method, body, caller, {
        leaderWaitMs: LEADER_WAIT_MS,
        succeeded,
        failed: (error) => reject(toError(error, { write: method.kind !== 'read' })),
      })
    })
  }

  async range(
    caller: Caller,
    query: KeyRange & Partial<RangeQuery>,
    at = 0,
  ): Promise<ReadExtras & { revision: number; entries: KeyEntry[] }> {
    const { revision, entries, rest } = await this.read(caller, {
      range: { ...WHOLE_RANGE, ...query },
      revision: at,
    })
    return { revision, entries: [...entries] as KeyEntry[], more: false, count: 0, ...rest }
  }
}
