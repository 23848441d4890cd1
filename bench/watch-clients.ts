// Watch clients for both APIs. They share the CPUs with the server, so they decode only what they check.
import { ClientStream } from '../src/rpc/client-stream.ts'
import type { DialedConnection } from '../src/rpc/dialed-connection.ts'
import { Reader, Writer } from '../src/wire/encoding/protobuf.ts'
import { prefixEnd } from '../src/wire/keys/range.ts'
import { watchMethod } from '../src/wire/services.ts'
import { watchRequest, watchResponse } from '../src/wire/keys/watch.ts'
import type { Api } from './clusters/cluster.ts'

export interface WatchListener {
  opened(): void
  /** @param value valid only during the call */
  event(watch: number, value: Buffer): void
  failed(reason: string): void
}

/** Opens a watch, which the listener knows by the given number. */
export type StartWatch = (watch: number, key: Buffer, isPrefix: boolean) => void

export const WATCH_CLIENTS: Readonly<
  Record<Api, (connection: DialedConnection, listener: WatchListener) => StartWatch>
> = Object.freeze({ balsa: balsaClient, etcd: etcdClient })

/** Uses one stream per watch, like the client library. */
function balsaClient(connection: DialedConnection, listener: WatchListener): StartWatch {
  return (watch, from, isPrefix) => {
    let isOpen = false
    const message = (bytes: Uint8Array): void => {
      const reader = new Reader(bytes)
      for (let tag = reader.tag(); tag !== 0; tag = reader.tag()) {
        if (tag === 0x12) listener.event(watch, valueOf(reader.nested(), 0x0a, 0x12))
        else if (tag === 0x1a) return listener.failed(watchResponse.decode(bytes).error!.message)
        else reader.skip(tag)
      }
      if (!isOpen) listener.opened()
      isOpen = true
    }
    const to = isPrefix ? prefixEnd(from) : Buffer.concat([from, Buffer.alloc(1)])
    openStream(connection, watchMethod.path, message, listener).send(
      watchRequest.encode({ from, to, revision: 0, previous: false }),
    )
  }
}

/** Uses one stream for all watches, like etcd's own client. Field numbers come from etcd's rpc.proto. */
function etcdClient(connection: DialedConnection, listener: WatchListener): StartWatch {
  const message = (bytes: Uint8Array): void => {
    const reader = new Reader(bytes)
    const values: Buffer[] = []
    let [idAt, isCreated, isCanceled, reason] = [0, false, false, 'a watch was canceled']
    for (let tag = reader.tag(); tag !== 0; tag = reader.tag()) {
      if (tag === 0x10) idAt = reader.position
      if (tag === 0x18) isCreated = reader.bool()
      else if (tag === 0x20) isCanceled = reader.bool()
      else if (tag === 0x32) reason = reader.string()
      else if (tag === 0x5a) values.push(valueOf(reader.nested(), 0x12, 0x2a))
      else reader.skip(tag)
    }
    // The ID is read last, because a refusal has the ID -1, which `uint` rejects.
    if (isCanceled) return listener.failed(reason)
    const watch = new Reader(bytes, idAt).uint() - 1
    if (isCreated) listener.opened()
    for (const value of values) listener.event(watch, value)
  }
  const stream = openStream(connection, '/etcdserverpb.Watch/Watch', message, listener)
  return (watch, key, isPrefix) => {
    const writer = new Writer()
    const start = writer.begin(1)
    writer.bytes(1, key)
    if (isPrefix) writer.bytes(2, prefixEnd(key)!)
    // ID 0 would let the server choose one.
    writer.uint(7, watch + 1)
    writer.end(start)
    stream.send(writer.finish())
  }
}

function openStream(
  connection: DialedConnection,
  path: string,
  message: (bytes: Uint8Array) => void,
  listener: WatchListener,
): ClientStream {
  const closed = (error?: { details: string }): void => listener.failed(error?.details ?? 'a watch ended')
  return new ClientStream(connection, path, {}, { message, closed })
}

/** Reads an event's value, given the tags of its entry and of the entry's value field. */
function valueOf(event: Reader, entryTag: number, valueTag: number): Buffer {
  return fieldOf(fieldOf(event, entryTag).nested(), valueTag).bytes()
}

/** Advances to the field with the given tag. */
function fieldOf(reader: Reader, targetTag: number): Reader {
  for (let tag = reader.tag(); tag !== targetTag; tag = reader.tag()) {
    if (tag === 0) throw new Error(`event has no field with tag ${targetTag}`)
    reader.skip(tag)
  }
  return reader
}

/** Sends a unary put. In both APIs, the key and value are fields 1 and 2. */
export function put(connection: DialedConnection, path: string, key: Buffer, value: Buffer): Promise<void> {
  return new Promise((resolve, reject) => {
    const writer = new Writer(key.length + value.length + 16)
    writer.bytes(1, key)
    writer.bytes(2, value)
    const closed = (error?: { details: string }): void =>
      error === undefined ? resolve() : reject(new Error(`a put failed: ${error.details}`))
    const stream = new ClientStream(connection, path, {}, { message() {}, closed })
    stream.send(writer.finish())
    stream.end()
  })
}
