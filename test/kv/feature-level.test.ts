import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { WrongDirectoryError } from '../../src/common/errors.ts'
import { NEWEST_LEVEL } from '../../src/kv/feature-level.ts'
import { decodeMeta, encodeMeta, META_KEY } from '../../src/kv/layout.ts'
import { InapplicableEntryError } from '../../src/kv/state-machine.ts'
import { hashOf, Replica } from './support.ts'

describe('the feature level', () => {
  it('never decreases, survives a restart, and uses no revision', async () => {
    const replica = await Replica.create()
    const { machine, store } = replica
    const [hash, revision] = [machine.stateHash(), machine.revision]
    replica.raise(0)
    assert.deepEqual([machine.featureLevel, machine.stateHash()], [0, hash])
    replica.raise(1)
    replica.raise(0)
    assert.deepEqual([machine.featureLevel, machine.revision], [1, revision])
    assert.notEqual(machine.stateHash(), hash, 'nodes notice if one of them missed it')
    replica.checkpoint()
    assert.equal(await hashOf(store, machine), machine.stateHash())
    assert.equal((await Replica.restored(replica)).machine.featureLevel, 1)
  })

  it('stops a node that does not support it, as does a state at that level', async () => {
    const replica = await Replica.create()
    assert.throws(() => replica.raise(NEWEST_LEVEL + 1), InapplicableEntryError)
    const other = await Replica.create()
    other.put('a', '1')
    other.checkpoint()
    const meta = decodeMeta(other.store.get(META_KEY)!)
    other.store.write([[META_KEY, encodeMeta({ ...meta, featureLevel: NEWEST_LEVEL + 1 })]])
    await assert.rejects(Replica.restored(other), (error: unknown) => {
      assert.ok(error instanceof WrongDirectoryError)
      const words = `feature level ${NEWEST_LEVEL + 1}, but this version of Balsa only supports levels up to ${NEWEST_LEVEL}:`
      assert.ok(error.message.includes(words), error.message)
      return true
    })
  })
})
