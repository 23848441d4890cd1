import assert from 'node:assert/strict'
import { Writable } from 'node:stream'
import { describe, it } from 'node:test'
import { setImmediate as turn } from 'node:timers/promises'
import * as fc from 'fast-check'
import { BodyWriter } from '../../../src/api/etcd/json/body-writer.ts'
import { type Field, JsonCodec } from '../../../src/api/etcd/json/codec.ts'
import { type Chunk, JsonResponses } from '../../../src/api/etcd/json/responses.ts'
import { loadEtcdProtos, type Method, methodsOf } from '../../../src/api/etcd/messages.ts'
import type { PlainResponse } from '../../../src/rpc/plain-request.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { Priority, Scheduler } from '../../../src/common/scheduler.ts'

const protos = loadEtcdProtos()
const codec = new JsonCodec(protos)
const responses = new JsonResponses(codec)

/** The reference: the JSON mapping of a message decoded by the generic decoder. */
function shown(type: string, message: Record<string, unknown>): object {
  const valueOf = (field: Field, value: unknown): unknown => {
    if (value instanceof Uint8Array) return Buffer.from(value).toString('base64')
    if (field.type === 'TYPE_MESSAGE') return shown(codec.nameOf(type, field.typeName), value as never)
    if (field.type !== 'TYPE_ENUM') return value
    return codec.enumOf(type, field).find(({ number }) => number === value)?.name ?? value
  }
  const entries = codec.fieldsOf(type).flatMap((field) => {
    const value = message[field.name]
    if (!value || value === '0' || (value as unknown[]).length === 0) return []
    return [
      [field.name, Array.isArray(value) ? value.map((item) => valueOf(field, item)) : valueOf(field, value)],
    ]
  })
  return Object.fromEntries(entries) as object
}

function messages(type: string, depth = 0): fc.Arbitrary<object> {
  const values = (field: Field): fc.Arbitrary<unknown> => {
    if (field.type === 'TYPE_MESSAGE')
      return depth > 3 ? fc.constant({}) : messages(codec.nameOf(type, field.typeName), depth + 1)
    if (field.type === 'TYPE_BYTES') return fc.nat(200).map((length) => Buffer.alloc(length, 'ä?~'))
    if (field.type === 'TYPE_STRING') return fc.constantFrom('', '0', 'a"\n', 'ü😀')
    if (field.type === 'TYPE_BOOL') return fc.boolean()
    if (field.type === 'TYPE_INT64')
      return fc.constantFrom('0', '300', '-1', '9007199254740993', '562949953421311')
    if (field.type === 'TYPE_UINT64') return fc.constantFrom('0', '1', '18446744073709551615')
    return field.type === 'TYPE_ENUM' ? fc.nat(3) : fc.constantFrom(0, 2 ** 32 - 1)
  }
  const fields = codec.fieldsOf(type).map((field) => {
    const isList = field.label === 'LABEL_REPEATED'
    return [field.name, isList ? fc.array(values(field), { maxLength: 3 }) : values(field)] as const
  })
  return fc.record(Object.fromEntries(fields), { requiredKeys: [] })
}

const textOf = (chunks: Iterable<Chunk>): string =>
  [...chunks].map((chunk) => Buffer.from(chunk).toString()).join('')

/** Checks that two streams get the right JSON, and that its large chunks are the same objects. */
function assertShared(type: string, method: Method, partsOf: (id: string) => Uint8Array[]): void {
  const [one, other] = ['1', '2'].map(partsOf).map((parts) => {
    const chunks = [...responses.chunks(type, parts, '{"result":', '}')]
    const result = shown(type, method.responseDeserialize(Buffer.concat(parts)) as never)
    assert.equal(textOf(chunks), JSON.stringify({ result }))
    return chunks.filter(({ length }) => length > 200)
  })
  assert.ok(one!.length > 4 && one!.every((chunk, i) => typeof chunk !== 'string' && chunk === other![i]))
}

describe('JSON responses', () => {
  it('match the generic decoder for every method, however the message is split', async () => {
    for (const [service, definition] of Object.entries(protos)) {
      if ('format' in definition) continue
      for (const method of Object.values(definition) as Method[]) {
        const { name } = (method as unknown as { responseType: { type: { name: string } } }).responseType.type
        const type = `${service.split('.')[0]}.${name}`
        for (const [i, message] of (await fc.sample(messages(type), { seed: 52, numRuns: 12 })).entries()) {
          const bytes = method.responseSerialize(message)
          const cuts = [0, i, i, 7 * i, 30 * i]
          const parts = cuts.map((from, at) => bytes.subarray(from, cuts[at + 1]))
          const wanted = JSON.stringify(shown(type, method.responseDeserialize(bytes) as never))
          assert.equal(textOf(responses.chunks(type, parts)), wanted)
          assert.equal(textOf(responses.chunks(type, parts, '[', ']')), `[${wanted}]`)
          if (bytes.length === 0) continue
          const chunksOf = responses.inSlices(type, bytes.length)
          let text = ''
          for (let at = 0; at < bytes.length; at += 1 + 5 * i)
            text += textOf(chunksOf(bytes.subarray(at, at + 1 + 5 * i)))
          assert.equal(text, wanted)
        }
      }
    }
  })

  it('share events between watches', () => {
    const method = methodsOf(protos, 'etcdserverpb.Watch').Watch!
    const type = 'etcdserverpb.WatchResponse'
    const events = [{ kv: { value: Buffer.alloc(300_000, 'abcde') } }, { type: 1 }]
    const shared = method.responseSerialize({ header: { revision: 7 }, events })
    assertShared(type, method, (id) => [
      method.responseSerialize({ watch_id: id }),
      shared,
      method.responseSerialize({ events: [{}] }),
    ])
  })

  it('share events that span several parts', () => {
    const method = methodsOf(protos, 'etcdserverpb.Watch').Watch!
    const bytes = method.responseSerialize({ events: [{ kv: { value: Buffer.alloc(300_000, 'abcde') } }] })
    const shared = [bytes.subarray(0, 12), bytes.subarray(12)]
    assertShared('etcdserverpb.WatchResponse', method, (id) => [
      method.responseSerialize({ watch_id: id }),
      ...shared,
    ])
  })

  it("share the leader's entry between observers", () => {
    const method = methodsOf(protos, 'v3electionpb.Election').Observe!
    const shared = method.responseSerialize({ kv: { value: Buffer.alloc(300_000, 'abcde') } })
    assertShared('v3electionpb.LeaderResponse', method, (revision) => [
      method.responseSerialize({ header: { revision } }),
      shared,
    ])
  })

  it('are produced as the client reads, and stop when it disconnects', async () => {
    const writes: (() => void)[] = []
    const response = new Writable({
      highWaterMark: 1,
      write: (_bytes, _encoding, done) => void writes.push(done),
    })
    const pool = { scheduler: new Scheduler(new ManualClock()), maxBytes: Infinity, waitingBytes: 0 }
    let produced = 0
    function* chunks(): Generator<string> {
      for (;;) yield 'x'.repeat(65_536 + produced++)
    }
    new BodyWriter(response as PlainResponse, pool, 1, () => {}).add(chunks(), 100)
    await turn()
    assert.deepEqual([produced, pool.waitingBytes], [1, 100])
    writes.shift()!()
    await turn()
    assert.equal(produced, 2)
    response.destroy()
    await turn()
    assert.deepEqual([produced, pool.waitingBytes], [2, 0])
  })

  it('does not delay reads and watch events when a thousand bodies are waiting', async () => {
    const clock = new ManualClock()
    const pool = { scheduler: new Scheduler(clock), maxBytes: Infinity, waitingBytes: 0 }
    let produced = 0
    function* chunks(): Generator<string> {
      clock.spend(1)
      yield `${produced++}`
    }
    for (let connection = 0; connection < 1000; connection++) {
      const response = new Writable({ write: (_chunk, _encoding, done) => done() })
      new BodyWriter(response as PlainResponse, pool, connection, () => {}).add(chunks(), 1)
    }
    let producedBefore = Infinity
    pool.scheduler.later(Priority.Response, 'reads', () => (producedBefore = produced))
    await clock.settle()
    assert.ok(producedBefore < 10, `${producedBefore} bodies went first`)
  })
})
