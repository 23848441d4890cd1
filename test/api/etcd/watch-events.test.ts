import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { JsonCodec } from '../../../src/api/etcd/json/codec.ts'
import { JsonResponses } from '../../../src/api/etcd/json/responses.ts'
import { loadEtcdProtos, methodsOf, type WatchCreateRequest } from '../../../src/api/etcd/messages.ts'
import type { EtcdNode } from '../../../src/api/etcd/node.ts'
import { type EtcdEventBatch, etcdEventFormat, splitEvents } from '../../../src/api/etcd/watch-events.ts'
import { Watcher, type WatcherDeps } from '../../../src/api/etcd/watch.ts'
import type { CallGuard } from '../../../src/requests/call-guard.ts'
import { sizeOf } from '../../../src/rpc/message-framing.ts'
import { messagesOf } from '../../../src/watch/events.ts'
import type { WatchEvent } from '../../../src/wire/keys/watch.ts'

interface Response {
  readonly fragment?: boolean
  readonly events: { kv: { key: string; value?: string }; prev_kv: { value: string } }[]
}

const method = methodsOf(loadEtcdProtos(), 'etcdserverpb.Watch').Watch!
const json = new JsonResponses(new JsonCodec(loadEtcdProtos()))
const node = { revision: 1, writeHeader() {}, budget: { maxResponseBytes: Infinity } } as unknown as EtcdNode
const base64 = (bytes: Uint8Array): string => Buffer.from(bytes).toString('base64')

/** Every third event is a deletion. */
function eventsOf(count: number, sizes: number[]): WatchEvent[] {
  return Array.from({ length: count }, (_, i) => {
    const [key, size, version] = [Buffer.from(`k${i}`), sizes[i % sizes.length]!, i % 3]
    const previous = {
      key,
      value: Buffer.alloc(size, `old${i}`),
      createRevision: 1,
      modRevision: 1,
      version: 1,
      lease: 5n,
    }
    const value = Buffer.alloc(version === 0 ? 0 : size, `new${i}`)
    return { entry: { ...previous, value, version, modRevision: 2 }, previous, lease: undefined }
  })
}

function batchesOf(events: WatchEvent[]): EtcdEventBatch[] {
  const steps = messagesOf(etcdEventFormat(node), events, 2)
  for (;;) {
    const step = steps.next()
    if (step.done === true) return step.value
  }
}

function responsesTo(batches: EtcdEventBatch[], filters: number[], fragment: boolean): Response[] {
  const responses: Response[] = []
  const send = (parts: Uint8Array[]): void => {
    assert.ok(!fragment || sizeOf(parts) < 1.5 * 2 ** 20)
    const chunks = [...json.chunks('etcdserverpb.WatchResponse', parts, '[', ']')]
    responses.push(
      ...(JSON.parse(chunks.map((chunk) => Buffer.from(chunk).toString()).join('')) as Response[]),
    )
  }
  const deps = { node, method, stream: { send } } as unknown as WatcherDeps
  const request = { filters, fragment, start_revision: '0' } as unknown as WatchCreateRequest
  const watcher = new Watcher(deps, '7', request, {} as CallGuard)
  for (const batch of batches) watcher.send(batch)
  return responses
}

describe("large events of etcd's watches", () => {
  for (const count of [5, 75]) {
    it(`form one response for a revision of ${count}, with any filters, with or without fragments`, () => {
      const events = eventsOf(count, [10, 5000, 8191, 8192, 70_000])
      const batches = batchesOf(events)
      for (const filters of [[], [0], [1], [0, 1]]) {
        const wanted = events
          .filter(({ entry }) => !filters.includes(entry.version === 0 ? 1 : 0))
          .map(({ entry, previous }) => [entry.key, entry.value, previous!.value].map(base64))
        for (const fragment of [false, true]) {
          const responses = responsesTo(batches, filters, fragment)
          const received = responses.flatMap((response) => response.events)
          assert.deepEqual(
            received.map(({ kv, prev_kv: old }) => [kv.key, kv.value ?? '', old.value]),
            wanted,
          )
          for (const response of responses)
            assert.equal(response.fragment === true, response !== responses.at(-1))
          assert.ok(fragment || responses.length <= 1)
        }
      }
    })
  }

  it('are filtered once for all watches, and do not keep the other events in memory', () => {
    const batch = batchesOf(eventsOf(60, [5000]))[0]!
    const { complete } = splitEvents(batch, [1])
    assert.equal(splitEvents(batch, [1]).complete, complete)
    assert.ok(complete.flat().every(({ buffer }) => buffer !== batch.body[0]!.buffer))
  })
})
