import type { RevisionRecord } from '../../wire/recovery/revision-record.ts'
import type { Span } from './catalog.ts'
import { damagedSegment, framesOf, type Records, toFrame } from './segment.ts'
import type { Content } from './stores/object-store.ts'

// A segment in format 2 is a sequence of pieces, so that a node can merge segments without decrypting them. A piece
// is a whole segment in format 1, normally encrypted, with a cleartext summary.

/** The unencrypted metadata of a piece. */
export interface PieceSummary extends Span {
  /** The revision of the first record. The summary of an empty piece has `last`. */
  readonly oldest: number
  /** The highest event number in the records; 0 if there is none. */
  readonly lastEvent: number
  readonly encrypted: boolean
}

export interface Piece extends PieceSummary {
  readonly chunks: readonly Buffer[]
}

/** Computes the summary of the records that pass through it. */
export class Summarizer {
  readonly #span: Span
  #oldest: number
  #lastEvent = 0

  constructor(span: Span) {
    this.#span = span
    this.#oldest = span.last
  }

  async *observe(records: Records): AsyncGenerator<RevisionRecord, undefined> {
    for await (const record of records) {
      this.#oldest = Math.min(this.#oldest, record.revision)
      this.#lastEvent = Math.max(this.#lastEvent, record.sequence ?? 0)
      yield record
    }
  }

  summary(encrypted: boolean): PieceSummary {
    const { first, last } = this.#span
    return { first, last, oldest: this.#oldest, lastEvent: this.#lastEvent, encrypted }
  }
}

/**
 * Encodes a piece as frames: its content, an empty frame, and its summary as JSON. The summary comes last because the
 * content streams.
 */
export async function* encodePiece(content: Content, summarize: () => PieceSummary): AsyncGenerator<Buffer> {
  for await (const chunk of content) if (chunk.length > 0) yield toFrame(chunk)
  yield Buffer.concat([toFrame(Buffer.alloc(0)), toFrame(Buffer.from(summaryText(summarize())))])
}

export function summaryText({ first, last, oldest, lastEvent, encrypted }: PieceSummary): string {
  return JSON.stringify({ first, last, oldest, lastEvent, encrypted })
}

/** Splits the body of a segment into pieces, which share its memory. Throws DamagedDataError. */
export function decodePieces(body: Buffer, span: Span, name: string): Piece[] {
  const pieces: Piece[] = []
  const chunks: Buffer[] = []
  let isSummary = false
  try {
    for (const frame of framesOf(body)) {
      if (isSummary)
        pieces.push({ ...(JSON.parse(frame.toString()) as PieceSummary), chunks: chunks.splice(0) })
      else if (frame.length > 0) chunks.push(frame)
      isSummary = frame.length === 0
    }
  } catch {
    throw damagedSegment(name, span, 'a piece is malformed')
  }
  // Together, the pieces must cover exactly the revisions in the name.
  let reach = span.first - 1
  for (const { first, last, oldest, lastEvent } of pieces) {
    if (
      ![first, last, oldest, lastEvent].every(Number.isSafeInteger) ||
      first < span.first ||
      first > reach + 1
    )
      throw damagedSegment(name, span, 'a piece is missing or malformed')
    reach = Math.max(reach, last)
  }
  if (chunks.length > 0 || pieces.length === 0 || reach !== span.last)
    throw damagedSegment(name, span, 'its pieces do not match its name')
  return pieces
}
