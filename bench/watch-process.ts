// Runs many watches of one prefix in a child process, using the same code for Balsa and etcd. watch.ts starts it, and
// it exits when the IPC channel closes.
import { ClientStream } from '../src/rpc/client-stream.ts'
import { DialedConnection } from '../src/rpc/dialed-connection.ts'
import { Reader, Writer } from '../src/wire/protobuf.ts'
import { prefixEnd } from '../src/wire/range.ts'
import { watchMethod } from '../src/wire/services.ts'
import { watchRequest } from '../src/wire/watch.ts'

/** Sent to the child process: first `watch`, then any number of `take` requests. */
export type WatchCommand =
  | {
      readonly type: 'watch'
      readonly system: string
      /** `host:port` */
      readonly address: string
      readonly prefix: string
      readonly watchers: number
    }
  | { readonly type: 'take' }

/** Sent by the child process. */
export type WatchReport =
  | { readonly type: 'ready' }
  | {
      readonly type: 'counted'
      /** The number of events since the previous report. */
      readonly events: number
      /** When the last watcher received each revision, in milliseconds on the machine's monotonic clock. */
      readonly last: readonly (readonly [revision: number, at: number])[]
    }

/** The fields that are read from a watch response. */
interface EventBatch {
  /** The first event's revision. Only watched keys are written, so the other events have consecutive revisions. */
  revision: number
  events: number
}

interface WatchApi {
  readonly path: string
  /** The initial messages of each stream. */
  readonly streams: (prefix: Buffer, watchers: number) => readonly (readonly Uint8Array[])[]
  readonly read: (message: Uint8Array) => EventBatch
}

/** Uses one stream per watch. */
const BALSA: WatchApi = {
  path: watchMethod.path,
  streams(from, watchers) {
    const request = watchRequest.encode({ from, to: prefixEnd(from), revision: 0, previous: false })
    return Array.from({ length: watchers }, () => [request])
  },
  read(message) {
    const reader = new Reader(message)
    const batch = { revision: 0, events: 0 }
    for (let tag = reader.tag(); tag !== 0; tag = reader.tag()) {
      if (tag === 0x12 && batch.events++ === 0) batch.revision = revisionOf(reader.nested(), 0x0a, 0x20)
      else reader.skip(tag)
    }
    return batch
  },
}

/** Uses one stream for all watches, like etcd's own client. Field numbers come from etcd's rpc.proto. */
const ETCD: WatchApi = {
  path: '/etcdserverpb.Watch/Watch',
  streams(from, watchers) {
    const writer = new Writer()
    const start = writer.begin(1)
    writer.bytes(1, from)
    writer.bytes(2, prefixEnd(from)!)
    writer.end(start)
    const request = writer.finish()
    return [Array.from({ length: watchers }, () => request)]
  },
  read(message) {
    const reader = new Reader(message)
    const batch = { revision: 0, events: 0 }
    for (let tag = reader.tag(); tag !== 0; tag = reader.tag()) {
      if (tag === 0x5a && batch.events++ === 0) batch.revision = revisionOf(reader.nested(), 0x12, 0x18)
      else reader.skip(tag)
    }
    return batch
  },
}

/** Reads an event's revision, given the tags of its entry and of the entry's revision field. */
function revisionOf(event: Reader, entryTag: number, revisionTag: number): number {
  return fieldOf(fieldOf(event, entryTag).nested(), revisionTag).uint()
}

/** Advances to the field with the given tag. */
function fieldOf(reader: Reader, targetTag: number): Reader {
  for (let tag = reader.tag(); tag !== targetTag; tag = reader.tag()) {
    if (tag === 0) throw new Error(`event has no field with tag ${targetTag}`)
    reader.skip(tag)
  }
  return reader
}

let events = 0
let last = new Map<number, number>()
/** The number of watchers that have received each revision, until all of them have. */
const receivedCounts = new Map<number, number>()

function watch({ system, address, prefix, watchers }: Extract<WatchCommand, { type: 'watch' }>): void {
  const api = system === 'etcd' ? ETCD : BALSA
  let started = 0
  const listener = {
    message(bytes: Uint8Array): void {
      const batch = api.read(bytes)
      events += batch.events
      // A lagging watcher receives several revisions in one message. All of them count as arriving now.
      for (let revision = batch.revision; revision < batch.revision + batch.events; revision++) {
        const count = (receivedCounts.get(revision) ?? 0) + 1
        if (count < watchers) receivedCounts.set(revision, count)
        else {
          receivedCounts.delete(revision)
          last.set(revision, Number(process.hrtime.bigint()) / 1e6)
        }
      }
      // The first response to each watch has no events.
      if (batch.events === 0 && ++started === watchers) sendReport({ type: 'ready' })
    },
    closed: (error: unknown) => process.exit(error === undefined ? 0 : 1),
  }
  const connection = new DialedConnection(address, { windowBytes: 2 ** 20 })
  for (const messages of api.streams(Buffer.from(prefix), watchers)) {
    const stream = new ClientStream(connection, api.path, {}, listener)
    for (const message of messages) stream.send(message)
  }
}

function sendReport(report: WatchReport): void {
  process.send!(report)
}

process.on('message', (command: WatchCommand) => {
  if (command.type === 'watch') return watch(command)
  sendReport({ type: 'counted', events, last: [...last] })
  events = 0
  last = new Map()
})
