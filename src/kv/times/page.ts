import { message, packed, uint, uintItem } from '../../wire/encoding/codec.ts'
import { WireError } from '../../wire/encoding/protobuf.ts'
import type { TimeSpan } from '../../wire/keys/times.ts'
import { checkSeal, keyNumber, numberedKey, Prefix, readRecord, sealedRecord } from '../layout.ts'

/**
 * Each span takes four numbers: its distance from the previous span and its length, in revisions and then in time.
 * A clock can go back, so the distance in time is zigzag-encoded.
 */
const pageRecord = message<{ readonly tier: number; readonly numbers: readonly number[] }>({
  tier: [1, uint],
  numbers: [2, packed(uintItem, 'numbers')],
})

/** An immutable run of spans, which is one record of the state. It stays encoded in memory, at about 7 bytes per span. */
export class TimePage {
  /** The number of times that its spans have been thinned. */
  readonly tier: number
  readonly firstRevision: number
  readonly lastRevision: number
  readonly record: Uint8Array
  readonly checksum: number
  readonly first: TimeSpan
  readonly last: TimeSpan
  /** The period that includes all its spans. */
  readonly minMs: number
  readonly maxMs: number

  /** @param spans at least one, in ascending order */
  constructor(tier: number, spans: readonly TimeSpan[]) {
    this.tier = tier
    this.first = spans[0]!
    this.last = spans.at(-1)!
    this.firstRevision = this.first.firstRevision
    this.lastRevision = this.last.lastRevision
    this.minMs = Math.min(...spans.map(({ earliestMs }) => earliestMs))
    this.maxMs = Math.max(...spans.map(({ latestMs }) => latestMs))
    const key = pageKey(this.firstRevision)
    // Copied, so that it does not retain a buffer of Node's pool.
    this.record = new Uint8Array(sealedRecord(key, pageRecord.encode({ tier, numbers: numbersOf(spans) })))
    this.checksum = checkSeal(key, this.record)
  }

  /** @throws DamagedDataError */
  static decode(key: Uint8Array, record: Uint8Array): TimePage {
    const { tier, spans } = readPage(key, record)
    return new TimePage(tier, spans)
  }

  spans(): TimeSpan[] {
    return readPage(pageKey(this.firstRevision), this.record).spans
  }
}

export function pageKey(firstRevision: number): Uint8Array {
  return numberedKey(Prefix.Times, firstRevision)
}

function numbersOf(spans: readonly TimeSpan[]): number[] {
  const numbers: number[] = []
  let [next, previousMs] = [spans[0]!.firstRevision, 0]
  for (const { firstRevision, lastRevision, earliestMs, latestMs } of spans) {
    const stepMs = earliestMs - previousMs
    numbers.push(firstRevision - next, lastRevision + 1 - firstRevision)
    numbers.push(stepMs < 0 ? -2 * stepMs - 1 : 2 * stepMs, latestMs - earliestMs)
    next = lastRevision + 1
    previousMs = latestMs
  }
  return numbers
}

function readPage(key: Uint8Array, record: Uint8Array): { tier: number; spans: TimeSpan[] } {
  return readRecord(key, record, (reader) => {
    const { tier, numbers } = pageRecord.readFrom(reader)
    if (numbers.length === 0 || numbers.length % 4 !== 0) throw new WireError('a span is incomplete')
    const spans: TimeSpan[] = []
    let [next, latestMs] = [keyNumber(key), 0]
    for (let i = 0; i < numbers.length; i += 4) {
      const firstRevision = next + numbers[i]!
      const step = numbers[i + 2]!
      const earliestMs = latestMs + (step % 2 === 0 ? step / 2 : -(step + 1) / 2)
      next = firstRevision + numbers[i + 1]!
      latestMs = earliestMs + numbers[i + 3]!
      spans.push({ firstRevision, lastRevision: next - 1, earliestMs, latestMs })
    }
    return { tier, spans }
  })
}
