import { InvalidArgumentError } from '../../common/errors.ts'
import { keyAfter } from '../../wire/keys/range.ts'
import {
  CALL_OPTIONS,
  type CallOptions,
  checkFunction,
  checkOptions,
  type SizeLimits,
} from '../calls/arguments.ts'
import type { DeletedRange } from '../calls/results.ts'
import { keyRange, type Range, rangeToChange, type ScanOptions } from './scan.ts'
import { type Runtime, pause } from '../network/runtime.ts'
import type { CompositeCall } from '../calls/composite-call.ts'
import { pacedByDefault } from '../calls/pacing.ts'

/** Other writes wait for one batch, which takes a few milliseconds. Larger ones are hardly faster in total. */
const DEFAULT_BATCH_SIZE = 1000

const MAX_REST_MS = 250

const MAX_PAGE_SIZE = 10_000

const BATCH_OPTIONS: ReadonlySet<string> = new Set(['batchSize', 'onProgress', ...CALL_OPTIONS])

export interface BatchProgress {
  /** The number of keys deleted so far. */
  readonly deleted: number
  /** The store's revision after the last batch. */
  readonly revision: number
}

export interface BatchOptions extends CallOptions {
  /** The number of keys per batch. Default: 1,000. */
  readonly batchSize?: number | undefined
  /** Called after each batch. */
  readonly onProgress?: ((progress: BatchProgress) => void) | undefined
}

interface BatchClient {
  keys(range: Range, options: ScanOptions): AsyncIterable<Uint8Array>
  deleteRange(range: Range, options: CallOptions): Promise<DeletedRange>
}

/** See `BalsaClient.deleteInBatches`. */
export async function deleteInBatches(
  client: BatchClient,
  range: Range,
  limits: SizeLimits,
  runtime: Runtime,
  options: BatchOptions | undefined,
  outer: CompositeCall,
): Promise<BatchProgress> {
  const { batchSize = DEFAULT_BATCH_SIZE, onProgress, ...call } = checkOptions(options, BATCH_OPTIONS) ?? {}
  if (!Number.isSafeInteger(batchSize) || batchSize < 1)
    throw new InvalidArgumentError('batchSize must be a positive integer')
  if (onProgress !== undefined && onProgress !== null) checkFunction('onProgress', onProgress)
  const { from: start, to } = keyRange(rangeToChange(range), limits)
  const later = pacedByDefault(call)
  for (let from = start, deleted = 0; ;) {
    const startedAt = runtime.clock.now()
    let [count, last] = [0, from]
    const page = {
      ...(from === start ? call : later),
      limit: batchSize,
      pageSize: Math.min(batchSize, MAX_PAGE_SIZE),
    }
    for await (const key of client.keys({ from, to }, page)) [count, last] = [count + 1, key]
    const isLast = count < batchSize
    const end = isLast ? to : keyAfter(last)
    const batch = await client.deleteRange({ from, ...(end && { to: end }) }, later)
    const progress = { deleted: (deleted += batch.deleted), revision: batch.revision }
    try {
      onProgress?.(progress)
    } catch (error) {
      throw outer.exempt(error)
    }
    if (isLast) return progress
    from = end!
    // Resting as long as the batch took leaves the nodes time for others, and more of it the busier they are.
    await pause(runtime, Math.min(MAX_REST_MS, runtime.clock.now() - startedAt))
  }
}
