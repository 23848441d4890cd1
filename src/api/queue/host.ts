import type { Clock } from '../../common/clock.ts'
import type { Replica } from '../../replica/replica.ts'
import type { Caller } from '../../rpc/message-stream.ts'
import type { ErrorDetail } from '../../wire/errors/error-detail.ts'
import type { Branch } from '../../coordination/lock-transactions.ts'
import type { ReadRequest, ReadResponse } from '../../wire/keys/reads.ts'
import type { Transaction } from '../../wire/types.ts'
import type { GracePeriods } from './grace-periods.ts'

export type Outcome = Branch & { readonly revision: number }

/** The API that a queue serves. Its methods reject with that API's errors. */
export interface QueueHost {
  readonly replica: Pick<Replica, 'isStale' | 'isStopping' | 'machine' | 'watches'>
  readonly clock: Clock
  readonly gracePeriods: GracePeriods
  /** The errors for a wait whose node stops or is stale, and for one whose changes have been compacted. */
  readonly errors: Readonly<Record<'stopped' | 'compacted', Error>>
  errorOf(refusal: ErrorDetail, caller: Caller): Error
  read(request: ReadRequest, caller: Caller): Promise<ReadResponse>
  transact(transaction: Transaction, caller: Caller): Promise<Outcome>
  /** Called now and then during a wait, so that a renewable token lasts as long as the call. */
  touchToken?(caller: Caller): void
  /** Lets the API end a wait for its own reasons. Returns a function that is called when the wait is over. */
  supervise?(fail: (error: Error) => void): () => void
}
