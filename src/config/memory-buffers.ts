import { KIB, MIB } from '../common/units.ts'
import { MAX_MESSAGE_BYTES } from '../wire/message-size.ts'

/** Learners and read replicas count as followers. A candidate is any node that knows no leader. */
export const MEMORY_ROLES = ['leader', 'follower', 'candidate'] as const
export type MemoryRole = (typeof MEMORY_ROLES)[number]

/** The settings on which the sizes depend, in bytes. Without `memory`, every buffer has its full size. */
export interface BufferSettings {
  readonly memory?: number
  readonly maxRequestBytes?: number
  readonly maxWaitingBytes?: number
}

/** `--max-waiting-bytes` always fits one request. Raising it also raises the queues that feed the leader. */
const MINIMUMS = {
  none: () => 0,
  'one request': ({ maxRequestBytes = 0 }) => maxRequestBytes,
  '`--max-waiting-bytes`': ({ maxWaitingBytes = 0 }) => maxWaitingBytes,
  // The log may have entries from a node with a higher request limit.
  'one message': () => MAX_MESSAGE_BYTES,
  'one part': () => 8 * MIB,
} satisfies Record<string, (settings: BufferSettings) => number>

export interface BufferRow {
  /** Its name in the manual. */
  readonly holds: string
  /** Its share is the memory limit divided by this. A fixed size is a constant of its holder, which a test compares. */
  readonly divisor: number | 'fixed'
  readonly minimum: keyof typeof MINIMUMS
  readonly maxBytes: number
  /** The part of the ledger that has its current bytes. The ledger must read every part but `runtime`. */
  readonly part: string
  /**
   * How many of it can be full in each role, in a cluster of three. A `shared` buffer's bytes count against another
   * row, and `borrowed` ones against the index's budget. An `overdraft` is an allowance on top of the total, for clients
   * that send faster than they read.
   */
  readonly copies: Readonly<Record<MemoryRole, number>> | 'shared' | 'borrowed' | 'overdraft'
  readonly whenFull: string
}

const ALWAYS = { leader: 1, follower: 1, candidate: 1 }
const AS_LEADER = { leader: 1, follower: 0, candidate: 0 }
const UNLESS_LEADER = { leader: 0, follower: 1, candidate: 1 }

/** Every cache, queue and buffer of a serving node. The defaults, the ledger and the manual derive from these rows. */
export const BUFFERS = {
  waitingWrites: {
    holds: 'writes awaiting commit (`--max-waiting-bytes`)',
    divisor: 32,
    minimum: 'one request',
    maxBytes: 64 * MIB,
    part: 'waiting requests',
    copies: AS_LEADER,
    whenFull: 'Writes are refused.',
  },
  heldRequests: {
    holds: 'requests that wait for a leader',
    divisor: 32,
    minimum: '`--max-waiting-bytes`',
    maxBytes: 64 * MIB,
    part: 'held requests',
    copies: UNLESS_LEADER,
    whenFull: 'Requests are refused.',
  },
  takeoverRequests: {
    holds: 'authenticated writes that wait for a takeover',
    divisor: 32,
    minimum: '`--max-waiting-bytes`',
    maxBytes: 64 * MIB,
    part: 'held requests',
    copies: { leader: 1, follower: 0, candidate: 1 },
    whenFull: 'Writes are refused.',
  },
  forwardedWrites: {
    holds: 'forwarded writes without an outcome',
    divisor: 16,
    minimum: '`--max-waiting-bytes`',
    maxBytes: Infinity,
    part: 'forwarded writes',
    copies: UNLESS_LEADER,
    whenFull: 'After one second, writes are refused.',
  },
  forwardStream: {
    holds: 'forwarded writes not yet sent',
    divisor: 8,
    minimum: '`--max-waiting-bytes`',
    maxBytes: 32 * MIB,
    part: 'unsent to peers',
    copies: UNLESS_LEADER,
    whenFull: 'Writes are refused.',
  },
  fastWrites: {
    holds: 'copies of fast writes',
    divisor: 'fixed',
    minimum: 'none',
    maxBytes: 1 * MIB,
    part: 'fast writes',
    copies: ALWAYS,
    whenFull: 'Writes take the normal path.',
  },
  peerStream: {
    holds: 'unsent messages, per peer',
    divisor: 16,
    minimum: 'one message',
    maxBytes: 32 * MIB,
    part: 'unsent to peers',
    copies: { leader: 2, follower: 0, candidate: 0 },
    whenFull: 'The peer is reconnected.',
  },
  entriesInFlight: {
    holds: 'entries or snapshot chunks in flight, per follower',
    divisor: 128,
    minimum: 'none',
    maxBytes: 8 * MIB,
    part: 'unsent to peers',
    copies: 'shared',
    whenFull: 'Replication waits.',
  },
  logTail: {
    holds: 'recent log (`--log-tail-bytes`)',
    divisor: 128,
    minimum: 'none',
    maxBytes: 8 * MIB,
    part: 'log tail',
    copies: ALWAYS,
    whenFull: 'Entries are read from disk.',
  },
  snapshotChunks: {
    holds: 'received snapshot chunks',
    divisor: 'fixed',
    minimum: 'none',
    maxBytes: 8 * MIB,
    part: 'runtime',
    copies: { leader: 0, follower: 1, candidate: 0 },
    whenFull: 'The transfer is reconnected.',
  },
  unwrittenChanges: {
    holds: 'applied changes (`--max-unwritten-bytes`)',
    divisor: 16,
    minimum: 'none',
    maxBytes: 256 * MIB,
    part: 'unwritten changes',
    copies: ALWAYS,
    whenFull: 'Writes are refused.',
  },
  checkpoint: {
    holds: 'the next checkpoint (`--checkpoint-bytes`)',
    divisor: 128,
    minimum: 'none',
    maxBytes: 8 * MIB,
    part: 'unwritten changes',
    copies: 'shared',
    whenFull: 'It is written.',
  },
  cache: {
    holds: 'values (`--cache-bytes`)',
    divisor: 64,
    minimum: 'none',
    maxBytes: 32 * MIB,
    part: 'cache',
    copies: ALWAYS,
    whenFull: 'Values are read from disk.',
  },
  borrowedCache: {
    holds: 'more values, unless `--cache-bytes` is set',
    divisor: 8,
    minimum: 'none',
    maxBytes: 1024 * MIB,
    part: 'cache',
    copies: 'borrowed',
    whenFull: 'Values are read from disk.',
  },
  spareRows: {
    holds: 'memory kept for the next changes',
    divisor: 128,
    minimum: 'none',
    maxBytes: 24 * MIB,
    part: 'spare rows',
    copies: ALWAYS,
    whenFull: 'The rest is freed.',
  },
  databaseBuffer: {
    holds: 'each of four LevelDB buffers',
    divisor: 128,
    minimum: 'none',
    maxBytes: 8 * MIB,
    part: 'databases',
    copies: { leader: 4, follower: 4, candidate: 4 },
    whenFull: 'LevelDB uses the disk.',
  },
  keptResponses: {
    holds: 'responses kept for retries',
    divisor: 16,
    minimum: 'none',
    maxBytes: 256 * MIB,
    part: 'kept responses',
    copies: ALWAYS,
    whenFull: 'Writes with large responses wait.',
  },
  largeReads: {
    holds: 'the [response budget](limits.md#large-reads)',
    divisor: 16,
    minimum: 'none',
    maxBytes: 256 * MIB,
    part: 'large reads',
    copies: 'shared',
    whenFull: 'Large reads wait. One may exceed it.',
  },
  // `NodeBacklog` derives this as twice the response budget.
  unreadResponses: {
    holds: 'unread responses, including those of writes',
    divisor: 8,
    minimum: 'none',
    maxBytes: 512 * MIB,
    part: 'unread responses',
    copies: ALWAYS,
    whenFull: 'Responses are dropped.',
  },
  readerAllowance: {
    holds: 'further responses for clients that are reading',
    divisor: 'fixed',
    minimum: 'none',
    maxBytes: 128 * MIB,
    part: 'unread responses',
    copies: 'overdraft',
    whenFull: 'Responses are dropped.',
  },
  pausedStreams: {
    holds: 'requests on paused streams, per connection',
    divisor: 'fixed',
    minimum: 'none',
    maxBytes: 64 * MIB,
    part: 'runtime',
    copies: 'overdraft',
    whenFull: 'The largest stream is reset.',
  },
  watchEvents: {
    holds: 'encoded watch events',
    divisor: 16,
    minimum: 'none',
    maxBytes: 256 * MIB,
    part: 'watch events',
    copies: ALWAYS,
    whenFull: 'Watches wait. One may exceed it.',
  },
  jsonResponses: {
    holds: 'messages of the JSON gateway',
    divisor: 64,
    minimum: 'one request',
    maxBytes: 32 * MIB,
    part: 'json responses',
    copies: ALWAYS,
    whenFull: 'Streams with a backlog wait.',
  },
  // A standby accepts no writes of keys, so this takes the place of `waitingWrites`. It reads changes only after
  // its copy.
  standbyReads: {
    holds: "a standby's pages, or its changes from Balsa",
    divisor: 32,
    minimum: 'none',
    maxBytes: 64 * MIB,
    part: 'runtime',
    copies: 'shared',
    whenFull: 'Reading waits. One page may exceed it.',
  },
  backupChunks: {
    holds: 'queued chunks of each of two backups',
    divisor: 512,
    minimum: 'none',
    maxBytes: 4 * MIB,
    part: 'runtime',
    copies: { leader: 2, follower: 2, candidate: 2 },
    whenFull: 'The backup waits.',
  },
  archiveJournal: {
    holds: 'the archive journal',
    divisor: 32,
    minimum: 'none',
    maxBytes: 24 * MIB,
    part: 'archive journal',
    copies: ALWAYS,
    whenFull: 'Old times and users are merged, then dropped.',
  },
  archiveSegment: {
    holds: 'the next archive segment',
    divisor: 'fixed',
    minimum: 'none',
    maxBytes: 8 * MIB,
    part: 'runtime',
    copies: AS_LEADER,
    whenFull: 'It is written.',
  },
  archiveUpload: {
    holds: 'parts of an S3 upload',
    divisor: 64,
    minimum: 'one part',
    maxBytes: 32 * MIB,
    part: 'runtime',
    copies: AS_LEADER,
    whenFull: 'The upload waits.',
  },
} as const satisfies Record<string, BufferRow>

export type BufferName = keyof typeof BUFFERS

/** A buffer's size in bytes, unless it has a setting of its own that overrides it. */
export function bufferBytes(name: BufferName, settings: BufferSettings): number {
  const { divisor, maxBytes, minimum }: BufferRow = BUFFERS[name]
  if (divisor === 'fixed') return maxBytes
  const { memory = Infinity } = settings
  const share = Math.floor(memory / divisor / KIB) * KIB
  return Math.min(maxBytes, Math.max(share, MINIMUMS[minimum](settings)))
}
