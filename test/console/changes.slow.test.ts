import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import type { Api, RequestOf, ResponseOf } from '../../src/console/api.ts'
import { periodSince, timesOf } from '../../src/console/keys/times.ts'
import type { ChangedKey } from '../../src/console/keys/types.ts'
import { BalsaClient } from '../../src/index.ts'
import { EMPTY_META } from '../../src/kv/layout.ts'
import { queryTimes } from '../../src/kv/times/queries.ts'
import type { StateMachine } from '../../src/kv/types.ts'
import type { TimesQuery } from '../../src/wire/keys/times.ts'
import { logInAsRootAndReader } from '../support/console-users.ts'
import { callConsole } from '../support/console.ts'
import { allFeatures, type LiveNode, startLiveNode } from '../support/live-cluster.ts'

describe("the console's times, after an upgrade", () => {
  const open = { firstRevision: 5, lastRevision: 9, earliestMs: 1000, latestMs: 9000 }
  const view = {
    pages: [],
    lineage: EMPTY_META.lineage,
    open,
    nowMs: 9000,
    revision: 9,
    compactedRevision: 0,
  }
  const machine = {
    ...view,
    readTimes: (query: TimesQuery) => queryTimes(view, query),
  } as unknown as StateMachine

  it('are unknown before it, and approximate in a wide span', () => {
    assert.deepEqual(timesOf(machine, [4, 5]), { 5: { ms: 1000, latestMs: 9000 } })
    assert.deepEqual(periodSince(machine, 999), { missing: 'unknown', earliestMs: 1000 })
    assert.deepEqual(periodSince(machine, 5000), {
      from: 5,
      until: 9,
      isApproximate: true,
      isAmbiguous: false,
    })
  })
})

describe("the console's changes and previews", () => {
  let node: LiveNode
  let client: BalsaClient
  const call = <Name extends keyof Api>(name: Name, request: RequestOf<Name>, token?: string) =>
    callConsole(node.clientAddress, name, request, token)

  async function pages(prefix: string, from: number, until: number, token?: string): Promise<ChangedKey[][]> {
    const found: ChangedKey[][] = []
    let next: ResponseOf<'changedKeys'>['next'] = { from, skip: 0 }
    while (next !== undefined) {
      const page: ResponseOf<'changedKeys'> = await call('changedKeys', { prefix, until, ...next }, token)
      found.push(page.rows)
      next = page.next
    }
    return found
  }

  before(async () => {
    node = await startLiveNode()
    await allFeatures([node])
    client = new BalsaClient({ endpoints: [node.clientAddress], timeoutMs: 60_000 })
  })
  after(async () => {
    await client.close()
    await node.stop()
  })

  it('start at the first write for a time before the cluster existed', async () => {
    assert.deepEqual(await call('changePeriod', { sinceMs: 1 }), { from: 2, until: 1 })
    assert.deepEqual(await pages('', 2, 1), [[]])
    await client.put('first', '')
    assert.deepEqual(await call('changePeriod', { sinceMs: 1 }), { from: 2, until: 2 })
  })

  it('split one revision into pages, and leave out later ones', async () => {
    const keys = Array.from({ length: 120 }, (_, i) => `bulk/${100 + i}`)
    const { revision } = await client.putMany(keys.map((key) => [key, ''] as const))
    await client.put('bulk/later', '')
    const found = await pages('bulk/', 2, revision)
    assert.deepEqual(
      found.map((rows) => rows.length),
      [50, 50, 20],
    )
    assert.deepEqual(
      found.flat().map(({ key }) => key),
      keys,
    )
  })

  it('read a bounded amount of large values per call', async () => {
    const keys = Array.from({ length: 40 }, (_, i) => `large/${i}`)
    for (const key of keys) await client.put(key, 'x'.repeat(256 * 1024))
    const { revision } = await client.put('small', '')
    assert.deepEqual(
      (await pages('small', 2, revision)).map((rows) => rows.length),
      [0, 1],
    )
    assert.deepEqual(
      await call('previewKeys', { keys }),
      Array(8).fill({ start: 'x'.repeat(120), size: 256 * 1024 }),
    )
  })

  it('refuse compacted history, but not the earliest time that they name', async () => {
    const { revision } = await client.put('first', 'old')
    await client.compact(revision)
    await client.delete('first')
    const period = await call('changePeriod', { sinceMs: 1 })
    assert.ok('missing' in period && period.missing === 'compacted' && period.earliestMs)
    assert.ok('from' in (await call('changePeriod', { sinceMs: period.earliestMs })))
    await assert.rejects(pages('', revision, revision), { code: 'COMPACTED' })
    const [row] = (await pages('', revision + 1, revision + 1)).flat()
    assert.deepEqual([row?.before?.start, row?.after], ['old', undefined])
  })

  it('reject invalid fields', async () => {
    const invalid = { code: 'INVALID_ARGUMENT' }
    const { revision } = await client.put('first', '')
    const valid = { prefix: '', from: revision, skip: 0, until: revision }
    for (const bad of [-1, 0.5, null, ['']] as never[]) {
      for (const field of Object.keys(valid))
        await assert.rejects(call('changedKeys', { ...valid, [field]: bad }), invalid)
      await assert.rejects(call('changePeriod', { sinceMs: bad }), invalid)
      await assert.rejects(call('previewKeys', { keys: bad }), invalid)
    }
    assert.deepEqual((await call('changedKeys', { ...valid, skip: 1e15 })).rows, [])
  })

  it('include only the keys that the user may read', async () => {
    const keys = ['open/a', 'secret/a']
    const { revision } = await client.putMany(keys.map((key) => [key, 'v'] as const))
    const { root, reader } = await logInAsRootAndReader(client, node.clientAddress)
    const seenBy = async (token?: string) =>
      (await pages('', revision, revision, token)).flat().map(({ key }) => key)
    assert.deepEqual([await seenBy(root), await seenBy(reader)], [keys, ['open/a']])
    await assert.rejects(seenBy(), { code: 'UNAUTHENTICATED' })
    assert.deepEqual(await call('previewKeys', { keys }, reader), [{ start: 'v', size: 1 }, null])
  })
})
