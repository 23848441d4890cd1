import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { buffer } from 'node:stream/consumers'
import { MissingObjectError, type ObjectStore } from '../../../src/backup/archive/stores/object-store.ts'

const MIB = 1024 * 1024

/** The promises of every object store, each for an empty one. `npm run campaign -- compat minio` holds S3 to them. */
export const STORE_CONTRACT: Readonly<Record<string, (store: ObjectStore) => Promise<void>>> = {
  async 'stores, lists and deletes objects of any name'(store) {
    const folder = `a b+c&'ü%41#`
    const name = `${folder}/007`
    assert.deepEqual([await store.directories(), await store.list(folder)], [[], []])
    await store.put(name, [Buffer.from('one'), Buffer.from('two')])
    assert.deepEqual([await store.directories(), await store.list('')], [[folder], []])
    assert.deepEqual(await store.list(folder), [{ name, bytes: 6 }])
    assert.equal(String(await buffer(store.get(name))), 'onetwo')
    await store.delete(name)
    await store.delete(name)
    await assert.rejects(buffer(store.get(name)), MissingObjectError)
  },

  async 'keeps empty and large objects'(store) {
    for (const size of [0, 8 * MIB, 16 * MIB + 1]) {
      const bytes = randomBytes(size)
      await store.put(String(size), [bytes.subarray(0, 5), bytes.subarray(5)])
      assert.ok(bytes.equals(await buffer(store.get(String(size)))), `${size} bytes`)
    }
  },

  async 'never shows a part of an object'(store) {
    const failure = new Error('the source broke')
    async function* content(): AsyncGenerator<Uint8Array> {
      yield Buffer.alloc(9 * MIB)
      assert.deepEqual(await store.list('a'), [])
      throw failure
    }
    await assert.rejects(store.put('a/b', content()), failure)
    assert.deepEqual(await store.list('a'), [])
  },
}
