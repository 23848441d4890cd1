import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { buffer } from 'node:stream/consumers'
import { describe, it } from 'node:test'
import { gunzipSync } from 'node:zlib'
import type { Archive } from '../../../src/backup/archive/archive.ts'
import { mergeSegments } from '../../../src/backup/archive/maintenance.ts'
import {
  findConflict,
  findResumePosition,
  hasCurrentKeys,
} from '../../../src/backup/archive/writer/resume.ts'
import { DamagedDataError, InvalidArgumentError } from '../../../src/common/errors.ts'
import { Lineage } from '../../../src/kv/history/lineage.ts'
import type { StateMachine } from '../../../src/kv/types.ts'
import { AGE } from '../../../src/backup/encryption.ts'
import { EMPTY_RECORD, type RevisionRecord } from '../../../src/wire/recovery/revision-record.ts'
import {
  archiveIn,
  assertReads,
  history,
  HOUR_MS,
  KEYS,
  pruneAt,
  timeOf,
  write,
  writeBase,
} from './support.ts'

type Key = keyof typeof KEYS

/** An archive in memory, as seen by nodes, which have only public keys, and by readers. */
function setUp() {
  const objects = new Map<string, Buffer>()
  return {
    objects,
    node: (...keys: Key[]) =>
      archiveIn(objects, undefined, { recipients: keys.map((key) => KEYS[key].recipient) }),
    reader: (...keys: Key[]) =>
      archiveIn(objects, undefined, { identities: keys.map((key) => KEYS[key].identity) }),
  }
}

const event = (revision: number, sequence: number): RevisionRecord => ({
  ...EMPTY_RECORD,
  revision,
  endedLeases: [7n],
  sequence,
})

/** Reads the newest base and the records after it. */
async function restore(archive: Archive, to: number): Promise<string[]> {
  const base = (await archive.catalog()).bases.findLast(({ revision }) => revision <= to)!
  await buffer(archive.readBase(base))
  const read: string[] = []
  for await (const { revision, sequence } of archive.records(base.revision, to, base))
    read.push(sequence ? `event ${sequence}` : `${revision}`)
  return read
}

function flipped(bytes: Buffer, at: number): Buffer {
  return Buffer.from(bytes).fill(bytes[at]! ^ 2, at, at + 1)
}

function withChecksum(content: Buffer): Buffer {
  return Buffer.concat([content, createHash('sha256').update(content).digest()])
}

describe('an encrypted archive', () => {
  it('is merged without a key, also if segments overlap or a merge is interrupted', async () => {
    const { objects, node, reader } = setUp()
    await write(node('old'), 1, 4)
    await write(node('old'), 3, 5)
    await write(node('new'), 6, 5, [event(5, 1)])
    const originals = new Map(objects)
    await mergeSegments(node('new'), HOUR_MS)
    const [merged] = objects.values()
    for (const [name, bytes] of originals) objects.set(name, bytes)
    await mergeSegments(node('new'), HOUR_MS)
    assert.deepEqual([...objects.values()], [merged])
    await assertReads(reader('old', 'new'), 0, 5, [...history(1, 5), event(5, 1)])
    await assertReads(reader('old'), 0, 4)
  })

  it('encrypts the plaintext that it merges, and merges both kinds once encryption is off', async () => {
    const { node, reader } = setUp()
    for (const revision of [1, 2]) await write(node(), revision, revision)
    await mergeSegments(node('old'), HOUR_MS)
    await assert.rejects(assertReads(reader(), 0, 1), InvalidArgumentError)
    for (const revision of [3, 4]) await write(node(), revision, revision)
    await mergeSegments(node(), HOUR_MS)
    await assertReads(reader('old'), 0, 4)
    await assertReads(reader(), 3, 4)
  })

  it('needs no key for the restore points from before encryption was turned on', async () => {
    const { node, reader } = setUp()
    await writeBase(node(), 0)
    for (const revision of [1, 2, 3]) await write(node(), revision, revision)
    await writeBase(node('new'), 3)
    await mergeSegments(node('new'), HOUR_MS)
    assert.deepEqual(await restore(reader(), 1), ['1'])
  })

  it('needs only the new key from the new base on, and none of the old objects after retention', async () => {
    for (const isMergedEarly of [false, true]) {
      const { objects, node, reader } = setUp()
      await writeBase(node('old'), 0)
      await write(node('old'), 1, 1)
      await node('old').writeSegment({ first: 2, last: 2, timeMs: timeOf(2) - 1 }, [
        ...history(2, 2),
        event(2, 1),
      ])
      await write(node('new'), 3, 4, [event(2, 2), ...history(3, 4)])
      if (isMergedEarly) await mergeSegments(node('old'), HOUR_MS)
      await writeBase(node('new'), 2, 1)
      await mergeSegments(node('new'), HOUR_MS)
      assert.deepEqual(await restore(reader('new'), 4), ['event 2', '3', '3', '4'])
      assert.deepEqual(await restore(reader('old'), 1), ['1'])
      await assert.rejects(restore(reader('new'), 1), /wrong key/)
      await pruneAt(node('new'), HOUR_MS, 1)
      assert.equal(objects.size, 2)
      const { segments } = await node().catalog()
      assert.equal(segments[0]!.first, isMergedEarly ? 1 : 3)
      assert.deepEqual(await restore(reader('new'), 4), ['event 2', '3', '3', '4'])
    }
  })

  it('never skips an event for lack of its key, even where damage is ignored', async () => {
    const { node, reader } = setUp()
    await node('old').writeSegment({ first: 3, last: 2, timeMs: 1 }, [event(2, 2)])
    await writeBase(node('new'), 2, 1)
    await assert.rejects(restore(reader('new'), 2), { name: 'InvalidArgumentError', message: /wrong key/ })
  })

  it('tells a missing or wrong key from damage', async () => {
    const { objects, node, reader } = setUp()
    await writeBase(node('new'), 0)
    await write(node('new'), 1, 1)
    await assert.rejects(restore(reader(), 1), { name: 'InvalidArgumentError', message: /--identity/ })
    await assert.rejects(restore(reader('old'), 1), new RegExp(`wrong key.*${KEYS.new.recipient}`))
    for (const [name, intact] of [...objects]) {
      const key = intact.indexOf('-> X25519 ') + 20
      for (const at of [0, 20, key, intact.length - 40, intact.length - 1]) {
        for (const bytes of [flipped(intact, at), intact.subarray(0, at)]) {
          objects.set(name, bytes)
          await assert.rejects(restore(reader('new'), 1), DamagedDataError, `${name} at ${at}`)
        }
      }
      objects.set(name, intact)
    }
  })

  it('is not pruned if any byte of the remaining base is damaged', async () => {
    const { objects, node } = setUp()
    for (const revision of [0, 3]) await writeBase(node('new'), revision)
    const [name, intact] = [...objects].at(-1)!
    for (let at = 0; at < intact.length; at += 7) {
      objects.set(name, flipped(intact, at))
      await assert.rejects(pruneAt(node('new'), HOUR_MS, 1), DamagedDataError)
    }
    assert.equal(objects.size, 2)
    objects.set(name, intact)
    await pruneAt(node('new'), HOUR_MS, 1)
    assert.deepEqual([...objects.keys()], [name])
  })

  it('rejects a summary that does not match the encrypted content', async () => {
    const { objects, node, reader } = setUp()
    await writeBase(node('new'), 0)
    await write(node('new'), 1, 1, [...history(1, 1), event(1, 1)])
    const [base, segment] = [...objects].map(([name, bytes]) => ({
      name,
      text: bytes.toString('latin1', 0, bytes.length - 32),
    }))
    const store = (name: string, text: string) => objects.set(name, withChecksum(Buffer.from(text, 'latin1')))
    store(segment!.name, segment!.text.replace('"lastEvent":1', '"lastEvent":2'))
    await assert.rejects(restore(reader('new'), 1), /summary of a piece does not match/)
    const [format, summary, , ...rest] = base!.text.split('\n')
    const lines = `${format}\n${summary!.replace('"events":0', '"events":5')}\n`
    store(base!.name, `${lines}${createHash('sha256').update(lines).digest('hex')}\n${rest.join('\n')}`)
    await assert.rejects(restore(reader('new'), 1), /header does not match/)
  })

  it('can be resumed without a key, but only by its own cluster', async () => {
    const { node } = setUp()
    const archive = node('new')
    const lineage = new Lineage([], Buffer.alloc(16, 1))
    await writeBase(archive, 0, 0, lineage)
    await write(archive, 1, 2, [...history(1, 2), event(2, 1), event(2, 2)])
    const catalog = await archive.catalog()
    assert.deepEqual(await findResumePosition(archive, catalog, () => true), {
      revision: 2,
      sequence: 2,
      index: 0,
    })
    const conflictWith = (own: Lineage) =>
      findConflict(archive, catalog, { lineage: own, revision: 2 } as StateMachine)
    assert.equal(await conflictWith(lineage), undefined)
    assert.match((await conflictWith(new Lineage([], Buffer.alloc(16, 2))))!, /another cluster/)
  })

  it('needs a new base after any change of keys, even one that was undone', async () => {
    const { node } = setUp()
    await writeBase(node('old'), 0)
    const [base] = (await node().catalog()).bases
    const isCurrent = (keyChanges: number, ...recipients: string[]) =>
      hasCurrentKeys(node(), base!, { location: '', folder: '', lagMs: 0, keepMs: 0, recipients, keyChanges })
    assert.equal(await isCurrent(0, KEYS.old.recipient), true)
    assert.equal(await isCurrent(0, KEYS.new.recipient), false)
    assert.equal(await isCurrent(1), false)
    assert.equal(await isCurrent(2, KEYS.old.recipient), false)
  })

  it('has bases that can be decrypted as documented', async () => {
    const { objects, node, reader } = setUp()
    await writeBase(node('old', 'new'), 0)
    const lines = [...objects.values()][0]!.toString('latin1').split('\n')
    const ciphertext = Buffer.from(lines.slice(3).join('\n'), 'latin1').subarray(0, -32)
    assert.deepEqual(
      gunzipSync(await buffer(AGE.decrypt([KEYS.old.identity], [ciphertext], 'base'))),
      await buffer(reader('new').readBase((await node().catalog()).bases[0]!)),
    )
  })
})
