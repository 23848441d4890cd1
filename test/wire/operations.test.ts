import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { decodeCommand, encodeCommand } from '../../src/wire/log/command.ts'
import { list, type MessageType, uint } from '../../src/wire/encoding/codec.ts'
import { leveled, leveledEnum, leveledOneOf } from '../../src/wire/encoding/leveled.ts'
import { Level, NEWEST_LEVEL } from '../../src/wire/feature-level.ts'
import { featureLevelOfArchiveOrStandby } from '../../src/wire/recovery/archive-and-standby.ts'
import { loadProtos } from '../../src/wire/proto.ts'
import { NO_BYTES, Writer } from '../../src/wire/encoding/protobuf.ts'
import {
  type Condition,
  NO_STEPS,
  type Operation,
  type Step,
  type Transaction,
} from '../../src/wire/types.ts'
import { compareAndSwapRequest } from '../../src/wire/commands/cas.ts'
import { compactRequest } from '../../src/wire/commands/compact.ts'
import { deleteRequest } from '../../src/wire/commands/delete.ts'
import { grantLeaseRequest } from '../../src/wire/commands/grant-lease.ts'
import { incrementRequest } from '../../src/wire/commands/increment.ts'
import { putManyRequest } from '../../src/wire/commands/put-many.ts'
import { putRequest } from '../../src/wire/commands/put.ts'
import { revokeLeaseRequest } from '../../src/wire/commands/revoke-lease.ts'
import { changeRightsRequest } from '../../src/wire/commands/rights.ts'
import { featureLevelOf } from '../../src/wire/commands/table.ts'
import { transactionRequest } from '../../src/wire/commands/transaction.ts'

const key = Buffer.from('k')

describe('the feature level', () => {
  const put: Step = { type: 'put', key, value: key, previous: true }
  const equal: Condition = { from: key, to: undefined, subject: 'value', comparison: 'equal', with: key }
  const transaction = (parts: Partial<Transaction>, etcdRules?: boolean): Operation & Step => ({
    type: 'transaction',
    maxAnswerBytes: 1,
    etcdRules,
    ...NO_STEPS,
    ...parts,
  })

  it('is the first one for operations that every release knows', () => {
    const operations: Operation[] = [
      { type: 'put', key, value: key, previous: true, lease: 1n, ttlMs: 1 },
      { type: 'putMany', puts: [{ key, value: key, lease: 1n }] },
      { type: 'delete', key, previous: true },
      { type: 'cas', key, expected: { type: 'absent' }, newValue: key },
      { type: 'compact', revision: 1 },
      { type: 'grantLease', lease: 1n, ttlMs: 1 },
      { type: 'revokeLease', lease: 1n },
      transaction({ conditions: [equal], then: [put, { ...put, ttlMs: 0 }] }, false),
    ]
    for (const operation of operations) assert.equal(featureLevelOf(operation), Level.First, operation.type)
  })

  it('is the first one for everything that was added up to the oldest level', () => {
    const change = { action: 'enable', user: '', role: '', password: NO_BYTES, permission: null }
    const quota = { prefix: NO_BYTES, maxBytes: 0, maxKeys: 0, mode: 'enforce' } as const
    const conditions: Condition[] = [{ ...equal, comparison: 'missingOrNotEqual' }]
    const nested = transaction({ conditions, then: [{ ...put, ttlMs: 1 }] })
    assert.equal(featureLevelOf({ type: 'rights', ...change, quota }), Level.First)
    assert.equal(featureLevelOf(transaction({ otherwise: [nested] }, true)), Level.First)
    const archive = { location: '/a', folder: 'b', lagMs: 1, keepMs: 2, recipients: ['age1'] }
    assert.equal(featureLevelOfArchiveOrStandby({ type: 'setArchive', archive }), Level.First)
  })

  it('follows a newer field, choice or enum value, at any depth, but only if it is set', () => {
    type Choice = { type: 'old'; count: number } | { type: 'new'; count: number }
    interface Tree {
      readonly added: number
      readonly color: 'old' | 'new'
      readonly choice: Choice
      readonly children: readonly Tree[]
    }
    const { First } = Level
    const newer = (NEWEST_LEVEL + 1) as Level
    const tree: MessageType<Tree> = leveled<Tree>(() => ({
      added: [1, uint, newer],
      color: [2, leveledEnum({ old: First, new: newer }, () => assert.fail()), First],
      choice: leveledOneOf<Choice>(
        { old: [3, uint, First, 'count'], new: [4, uint, newer, 'count'] },
        { needed: 'a choice' },
      ),
      children: [5, list(tree, 'children'), First],
    }))
    const old: Tree = { added: 0, color: 'old', choice: { type: 'old', count: 1 }, children: [] }
    assert.equal(tree.levelOf!({ ...old, children: [old] }), First)
    const additions: Partial<Tree>[] = [{ added: 1 }, { color: 'new' }, { choice: { type: 'new', count: 0 } }]
    for (const addition of additions) {
      const leaf = { ...old, ...addition }
      assert.equal(tree.levelOf!(leaf), newer)
      assert.equal(tree.levelOf!({ ...old, children: [old, { ...old, children: [leaf, old] }] }), newer)
    }
  })
})

interface ProtoField {
  readonly name: string
  readonly number: number
  readonly type: string
  readonly typeName: string
}

interface ProtoType {
  readonly field: readonly ProtoField[]
  readonly value: readonly { readonly number: number }[]
}

function protoType(name: string): ProtoType {
  return (loadProtos()[`balsa.v1.${name}`] as unknown as { type: ProtoType }).type
}

/** Fields without which a message is invalid or changes its form. They include a member of each oneof. */
const REQUIRED: Readonly<Record<string, readonly string[]>> = {
  Command: ['compact'],
  CompareAndSwapOperation: ['absent'],
  CompareAndSwapRequest: ['absent'],
  Condition: ['version'],
  Step: ['delete'],
  PutWithTtlStep: ['ttlMs'],
  TransactionOperation: ['transaction'],
  TransactionRequest: ['transaction', 'maxAnswerBytes'],
}

/** The property for a field of the .proto files, where the names differ. */
const RENAMED: Readonly<Record<string, string>> = {
  'PutStep.keepValue': 'keepsValue',
  'PutStep.keepLease': 'keepsLease',
  'Condition.value': 'with',
  'Condition.version': 'with',
  'Condition.createRevision': 'with',
  'Condition.modRevision': 'with',
  'Condition.integer': 'with',
  'Condition.lease': 'with',
}

/** A message with its required fields and one more. */
interface Sample {
  readonly path: string
  readonly bytes: Buffer
  /** For a field in the .proto file: text that the decoded value must contain. */
  readonly shows?: string
  /** For a field number that is not in the .proto file: the message without it. */
  readonly without?: Buffer
}

function encoded(number: number, value: number | Uint8Array): Buffer {
  const writer = new Writer()
  if (typeof value === 'number') writer.uint(number, value)
  else writer.bytes(number, value)
  return writer.finish()
}

/** Encodes the required fields of a message, except those that `other` replaces. */
function required(message: string, other?: ProtoField): Buffer {
  const isReplaced = other?.type === 'TYPE_MESSAGE' && (message === 'Command' || message === 'Step')
  const fields = protoType(message).field.filter(
    (field) => REQUIRED[message]?.includes(field.name) && field !== other && !isReplaced,
  )
  return Buffer.concat(
    fields.map(({ number, type }) => encoded(number, type === 'TYPE_MESSAGE' ? NO_BYTES : 1)),
  )
}

/** Yields a sample for each field, enum value and unused field number of a message and of those in it. */
function* samples(message: string, outer: readonly string[] = []): Iterable<Sample> {
  if (outer.includes(message)) return
  const { field: fields } = protoType(message)
  for (const field of fields) {
    const { name, number, type, typeName } = field
    // These are not in the log: see test/api/balsa/integers.test.ts.
    if (type === 'TYPE_INT64') continue
    const path = `${message}.${name}`
    const set = (value: number | Uint8Array): Buffer =>
      Buffer.concat([required(message, field), encoded(number, value)])
    const property = `"${RENAMED[path] ?? name}":`
    if (type === 'TYPE_MESSAGE') {
      // The .proto file declares these as PutOperation, but only the fields of a Pair count.
      const inner = path === 'PutManyOperation.puts' ? 'Pair' : typeName
      for (const sample of samples(inner, [...outer, message]))
        yield { ...sample, bytes: set(sample.bytes), ...(sample.without && { without: set(sample.without) }) }
    } else if (type === 'TYPE_ENUM') {
      // RESERVE_USE_NONE is decoded as an absent field.
      for (const value of protoType(typeName).value.slice(name === 'reserve' ? 1 : 0))
        yield { path, bytes: set(value.number), shows: property }
    } else if (type === 'TYPE_BOOL') {
      yield { path, bytes: set(1), shows: name === 'absent' ? '"absent"' : `${property}true` }
    } else if (type === 'TYPE_UINT64') yield { path, bytes: set(77), shows: `${property}77` }
    else yield { path, bytes: set(key), shows: property + JSON.stringify(type === 'TYPE_STRING' ? 'k' : key) }
  }
  const without = required(message)
  for (let number = 1; number < 32; number++) {
    if (fields.some((field) => field.number === number)) continue
    for (const value of [1, key])
      yield {
        path: `${message} field ${number}`,
        bytes: Buffer.concat([without, encoded(number, value)]),
        without,
      }
  }
}

describe('the descriptions of operations have the same fields as kv.proto', () => {
  const codecs: Record<string, { decode(bytes: Uint8Array): unknown; encode(value: never): Uint8Array }> = {
    Command: { decode: decodeCommand, encode: encodeCommand },
    PutRequest: putRequest,
    PutManyRequest: putManyRequest,
    DeleteRequest: deleteRequest,
    IncrementRequest: incrementRequest,
    CompareAndSwapRequest: compareAndSwapRequest,
    TransactionRequest: transactionRequest,
    CompactRequest: compactRequest,
    GrantLeaseRequest: grantLeaseRequest,
    RevokeLeaseRequest: revokeLeaseRequest,
    RightsChange: changeRightsRequest,
  }
  for (const [message, codec] of Object.entries(codecs)) {
    it(message, () => {
      for (const { path, bytes, shows, without } of samples(message)) {
        // Only a read has it, because it must not change the result of an entry.
        if (path.endsWith('RangeQuery.omitsReaders')) continue
        const value = codec.decode(bytes)
        if (without !== undefined) {
          assert.deepEqual(value, codec.decode(without), `${path} is missing in kv.proto`)
          continue
        }
        const text = JSON.stringify(value, (_, part: unknown) =>
          typeof part === 'bigint' ? Number(part) : part,
        )
        assert.ok(
          text.includes(shows!),
          `${path} is missing in the description, or has another number or type`,
        )
        assert.deepEqual(codec.decode(codec.encode(value as never)), value, path)
      }
    })
  }
})
