import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import { describe, it } from 'node:test'
import { archiveIn, assertReads, KEYS } from '../backup/archive/support.ts'

const DIRECTORY = new URL('archive-2/', import.meta.url)

describe('a recorded encrypted archive', () => {
  const objects = new Map(
    readdirSync(DIRECTORY).map((name) => [name, readFileSync(new URL(name, DIRECTORY))]),
  )
  const archive = archiveIn(objects, undefined, { identities: [KEYS.old.identity, KEYS.new.identity] })

  it('has a base with a summary that needs no key', async () => {
    const node = archiveIn(objects)
    const base = (await node.catalog()).bases[0]!
    await node.verifyBase(base)
    assert.deepEqual(await node.summaryOf(base), {
      cluster: '',
      events: 3,
      featureLevel: 7,
      keyChanges: 0,
      recipients: [KEYS.old.recipient],
    })
    assert.equal((await archive.metaOf(base)).archiveAndStandby.events.count, 3)
  })

  it('has a segment with pieces for two keys, and one in plaintext', () => assertReads(archive, 0, 4))
})
