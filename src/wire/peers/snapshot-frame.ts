import { bool, bytes, message, ownBytes, string, uint, union } from '../encoding/codec.ts'
import { type Hello, hello } from './hello.ts'
import { Writer } from '../encoding/protobuf.ts'

/** A leader's offer to send a snapshot (message SnapshotOffer of raft.proto). */
export interface SnapshotOffer {
  /** The leader's term. */
  readonly term: number
  /** Identifies this snapshot. Stays the same when the transfer continues over a new connection. */
  readonly id: number
  /** The state store's sealed record that describes the snapshot. */
  readonly meta: Uint8Array
}

/** The follower's response to an offer or a chunk (message SnapshotProgress). */
export interface SnapshotProgress {
  /** The number of chunks accepted so far. */
  readonly chunks: number
  /** True if the snapshot is installed or was not needed. */
  readonly done: boolean
  /** Why the snapshot cannot be accepted. Empty if it can. */
  readonly failure: string
}

/** A frame of a snapshot stream. Holds exactly one of these. */
export type SnapshotFrame =
  | { readonly type: 'hello'; readonly hello: Hello }
  | { readonly type: 'offer'; readonly offer: SnapshotOffer }
  | { readonly type: 'chunk'; readonly chunk: Uint8Array }
  | { readonly type: 'progress'; readonly progress: SnapshotProgress }

const offer = message<SnapshotOffer>({ term: [1, uint], id: [2, uint], meta: [3, ownBytes] })

const progress = message<SnapshotProgress>({ chunks: [1, uint], done: [2, bool], failure: [3, string] })

const CHUNK_FIELD = 3

const snapshotFrame = union<SnapshotFrame>({
  fields: {
    hello: [1, hello, 'hello'],
    offer: [2, offer, 'offer'],
    chunk: [CHUNK_FIELD, bytes, 'chunk'],
    progress: [4, progress, 'progress'],
  },
  once: 'a part',
  needed: 'empty or unknown snapshot frame',
})

/** Encodes a frame of a snapshot stream. */
export function encodeSnapshotFrame(frame: SnapshotFrame): Uint8Array {
  return snapshotFrame.encode(frame)
}

/** Encodes the frame of a chunk in parts, without copying the chunk. */
export function encodeChunkFrame(chunk: Uint8Array): Uint8Array[] {
  const writer = new Writer(16)
  writer.head(CHUNK_FIELD, chunk.length)
  return [writer.finish(), chunk]
}

/** Decodes a frame of a snapshot stream. A chunk is a view of `frame`. Throws a WireError if the frame is invalid. */
export function decodeSnapshotFrame(frame: Uint8Array): SnapshotFrame {
  return snapshotFrame.decode(frame)
}
