import type { CallOptions, FastOptions, LeaseOptions, Pairs } from './calls/arguments.ts'
import type { BalsaClient } from './client.ts'
import type { Change, Child, Entry, OwnBytes } from './calls/results.ts'
import type { Scan } from './keys/scan.ts'
import type { Exactly, OutcomeOf, ResultFor, TransactionBody, TransactionResult } from './keys/transaction.ts'

/* oxlint-disable no-unused-vars -- Without matching type parameters on all overloads, TypeScript
   cannot infer the parameters of a function that implements a method. */

/**
 * The calls that read and write keys. It never gains methods, and those written out here are narrower than the client's
 * own, so that existing test doubles still fit.
 */
export type KeyValueClient = Pick<
  BalsaClient,
  'put' | 'delete' | 'cas' | 'deleteRange' | 'update' | 'compact' | 'get' | 'getMany' | 'read' | 'count'
> & {
  putMany(pairs: Pairs, options: FastOptions): Promise<unknown>
  putMany(pairs: Pairs, options?: LeaseOptions): Promise<{ revision: number }>
  transaction<const Body extends TransactionBody, Target = unknown>(
    body: Body & Exactly<Body>,
    options?: CallOptions,
  ): Promise<ResultFor<{ readonly revision: number } & OutcomeOf<Body>, Target>>
  transaction<const _ extends TransactionBody, _Target = unknown>(
    body: TransactionBody,
    options?: CallOptions,
  ): Promise<TransactionResult>
  // No call matches the first overload of a scan. It lets this type stand in for a `Pick` of the client.
  scan<Paged>(range: never): Paged
  scan<_Paged>(...args: Parameters<BalsaClient['scan']>): Scan<Entry>
  keys<Paged>(range: never): Paged
  keys<_Paged>(...args: Parameters<BalsaClient['keys']>): Scan<OwnBytes>
  list<Paged>(prefix: never): Paged
  list<_Paged>(...args: Parameters<BalsaClient['list']>): Scan<Child>
  history<Paged>(key: never): Paged
  history<_Paged>(...args: Parameters<BalsaClient['history']>): Scan<Change>
}
