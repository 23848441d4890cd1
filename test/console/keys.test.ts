import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { setLimit } from '../../src/client/admin/operator-call.ts'
import type { Api, RequestOf } from '../../src/console/api.ts'
import type { KeyState } from '../../src/console/keys/types.ts'
import { folderSize } from '../../src/console/ui/keys/sizes.ts'
import { callConsole } from '../support/console.ts'
import { allFeatures, LiveCluster, STABLE_LEADER } from '../support/live-cluster.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { until } from '../support/until.ts'

describe("the console's key methods, on a follower", () => {
  let cluster: LiveCluster
  let follower: string
  const call = <Name extends keyof Api>(name: Name, request: RequestOf<Name>, token?: string) =>
    callConsole(follower, name, request, token)
  const save = (key: string, value: string, seen = 0) => call('saveKey', { key, base64: btoa(value), seen })
  const list = async (prefix: string, token?: string) => {
    const { page } = await call('listKeys', { prefix, from: '' }, token)
    return page!.rows.map((row) => ('count' in row ? `${row.key} ${row.count}` : row.key))
  }

  before(async () => {
    // A leader change would leave the outcome of a write unknown.
    cluster = await LiveCluster.start(temporaryDirectory(), 2, 'keys', STABLE_LEADER)
    await allFeatures(cluster.nodes)
    const { nodes } = await cluster.client.status()
    follower = cluster.addresses[nodes.find(({ id }) => id === 'n1')!.role === 'leader' ? 1 : 0]!
    await cluster.client.putMany(
      Array.from({ length: 2600 }, (_, i) => [`many/${1000 + i}`, `${i}`] as const),
    )
    // The follower responds once it has applied these, and therefore all earlier writes.
    for (const key of ['app/', 'app/a/1', 'app/a/2', 'app/b/1', 'app/c/1', 'app/Name', '\xff\xff/\0'])
      await save(key, key)
  })
  after(() => cluster[Symbol.asyncDispose]())

  it('lists folders with counts, in pages', async () => {
    assert.deepEqual(await list(''), ['app/ 6', 'many/ 2600', '\xff\xff/ 1'])
    assert.deepEqual(await list('app/'), ['app/', 'app/Name', 'app/a/ 2', 'app/b/ 1', 'app/c/ 1'])
    assert.deepEqual(await list('\xff\xff/'), ['\xff\xff/\0'])
    const { rows, next, total } = (await call('listKeys', { prefix: 'many/', from: 'many/1050' })).page!
    assert.deepEqual([rows[0]?.key, rows.length, next, total], ['many/1050', 50, 'many/1100', 2600])
  })

  it('makes a folder at a colon that groups several keys', async () => {
    const names = [
      '10.0.0.1:80',
      'a/b:1',
      'a/b:2',
      'https://a',
      'https://b',
      'user:',
      'user:1:mail',
      'user:1/x',
      'user:2',
    ]
    await cluster.client.putMany(names.map((name) => [`c/${name}`, ''] as const))
    await cluster.client.putMany(
      Array.from({ length: 120 }, (_, i) => [`d:${100 + (i >> 1)}:${i}`, ''] as const),
    )
    await save('c/z', '')
    assert.deepEqual(await list('c/'), ['c/10.0.0.1:80', 'c/a/ 2', 'c/https:/ 2', 'c/user: 4', 'c/z'])
    assert.deepEqual(await list('c/user:'), ['c/user:', 'c/user:1/ 1', 'c/user:1:mail', 'c/user:2'])
    const { rows, next } = (await call('listKeys', { prefix: 'd:', from: '' })).page!
    assert.deepEqual([rows.length, next], [50, 'd:150:'])
    assert.equal((await call('listKeys', { prefix: 'd:', from: next! })).page!.rows.length, 10)
  })

  it('lists again only if the node has applied something since', async () => {
    const request = { prefix: 'many/', from: '' }
    let applied: number | undefined
    // The leader writes timestamps periodically.
    await until('an answer without a page', async () => {
      const answer = await call('listKeys', { ...request, applied })
      ;({ applied } = answer)
      return answer.page === undefined
    })
    const { entry } = await call('readKey', { key: 'many/1000', seen: 0 })
    const { revision } = await save('many/1000', '0', (entry as KeyState).modRevision)
    const { page } = await call('listKeys', { ...request, applied })
    assert.equal((page!.rows[0] as KeyState).modRevision, revision)
  })

  it('searches for text case-insensitively, and for bytes', async () => {
    for (const [part, key] of [
      ['nAME', 'app/Name'],
      ['3599', 'many/3599'],
      ['\xff/', '\xff\xff/\0'],
    ] as const) {
      const { rows, next } = await call('searchKeys', { prefix: '', from: '', part })
      assert.deepEqual([rows.map((row) => row.key), next], [[key], undefined])
    }
    assert.equal((await call('searchKeys', { prefix: '', from: '', part: 'y/2' })).next, 'many/2050')
  })

  it('saves and deletes only the version that the user saw', async () => {
    const first = await save('k', 'one')
    const second = await save('k', 'two', first.revision)
    for (const { succeeded, current } of [
      await save('k', 'x'),
      await save('k', 'x', first.revision),
      await call('deleteKey', { key: 'k', seen: first.revision }),
    ])
      assert.deepEqual([succeeded, current?.base64], [false, btoa('two')])
    const seen = { key: 'k', seen: second.revision }
    assert.equal((await call('readKey', seen)).entry, 'unchanged')
    assert.ok((await call('deleteKey', seen)).succeeded)
    assert.equal((await call('readKey', seen)).entry, undefined)
    assert.equal((await save('k', 'x', second.revision)).succeeded, false)
  })

  it('keeps the lease of a key', async () => {
    const { revision } = await cluster.client.put('leased', 'one', { ttlMs: 3600_000 })
    assert.ok((await save('leased', 'two', revision)).succeeded)
    const [now, old] = (await call('keyHistory', { key: 'leased', until: 0 })).changes
    assert.equal(now!.lease, old!.lease)
    assert.ok((await call('leaseTimes', { leases: [now!.lease!] }))[now!.lease!]! > 0)
  })

  it('creates a key with a TTL, unless it exists', async () => {
    const request = { key: 'brief', base64: btoa('one'), seen: 0, ttlMs: 3600_000 }
    assert.ok((await call('saveKey', request)).succeeded)
    const { succeeded, current } = await call('saveKey', { ...request, base64: '' })
    assert.deepEqual([succeeded, current?.base64], [false, btoa('one')])
    const lease = current!.lease!
    assert.ok((await call('leaseTimes', { leases: [lease] }))[lease]! > 3500_000)
    for (const ttlMs of [0, 1.5, 1e15])
      await assert.rejects(call('saveKey', { ...request, ttlMs }), { code: 'INVALID_ARGUMENT' })
  })

  it('copies a subtree as of when it was counted, and overwrites nothing', async () => {
    const { revision } = await call('countTree', { prefix: 'many/' })
    await save('many/later', '')
    const copy = { prefix: 'many/', to: 'copy/', revision, from: '' }
    const first = await call('copyTree', copy)
    assert.deepEqual(await call('copyTree', { ...copy, from: first.next! }), { copied: 100 })
    assert.deepEqual(await list('copy'), ['copy/ 2600'])
    assert.equal((await cluster.client.get('copy/3599'))?.text(), '2599')
    await assert.rejects(call('copyTree', { ...copy, from: first.next! }), /already/)
    await assert.rejects(call('copyTree', { ...copy, to: 'app/' }), /already/)
    await assert.rejects(call('copyTree', { ...copy, to: 'many/in/' }), /must not start with the old/)
  })

  it('deletes a subtree unless it has grown since it was counted', async () => {
    await save('old/1', '')
    const { revision } = await call('countTree', { prefix: 'old/' })
    const added = await save('old/2', '')
    assert.deepEqual(await call('deleteTree', { prefix: 'old/', revision }), { succeeded: false, deleted: 0 })
    assert.deepEqual(await call('deleteTree', { prefix: 'old/', revision: added.revision }), {
      succeeded: true,
      deleted: 2,
    })
  })

  it('shows changes back to the one that was current at the compaction', async () => {
    const one = (await save('h', 'one')).revision
    const two = (await save('h', 'two', one)).revision
    await cluster.client.compact((await save('other', '')).revision)
    const gone = (await call('deleteKey', { key: 'h', seen: two })).revision
    const { changes } = await call('keyHistory', { key: 'h', until: 0 })
    assert.deepEqual(
      changes.map(({ modRevision }) => modRevision),
      [gone, two],
    )
    const sides = async (revision: number) => {
      const change = await call('keyChange', { key: 'h', revision })
      return [change.before?.base64, change.after?.base64]
    }
    assert.deepEqual(await sides(gone), [btoa('two'), undefined])
    assert.deepEqual(await sides(two), [undefined, btoa('two')])
    await assert.rejects(sides(one), { code: 'COMPACTED' })
  })

  it('measures folders, and bounds the size of those that it cannot list', async () => {
    await cluster.client.putMany(Array.from({ length: 1001 }, (_, i) => [`s/${1000 + i}:a`, 'x'] as const))
    await save('s/https://a', '0123456789')
    const sizes = (await call('measureKeys', { prefix: 's/' })).sizes!
    assert.equal(sizes.bytes, 1001 * 9 + 21)
    assert.equal(folderSize(sizes, 's/', 's/https:/'), '21 B')
    const shown = Array.from({ length: 1001 }, (_, i) => folderSize(sizes, 's/', `s/${1000 + i}:`))
    assert.deepEqual([...new Set(shown)].sort(), ['9 B', '≤ 9 B'])
    await until('a response without a scan', async () => {
      const { applied } = await call('measureKeys', { prefix: 's/' })
      return (await call('measureKeys', { prefix: 's/', applied })).sizes === undefined
    })
    await assert.rejects(call('measureKeys', { prefix: 's/', resume: '////' }), { code: 'INVALID_ARGUMENT' })
  })

  it('lists the quotas around and inside a folder, and names the one that rejects a write', async () => {
    for (const [prefix, maxKeys] of [
      ['q/', 4],
      ['q/a/', 1],
      ['r/', 1],
    ] as const) {
      const quota = { prefix: Buffer.from(prefix), maxKeys, maxBytes: 0, mode: 'enforce' } as const
      await setLimit({ action: 'setQuota', quota }, { endpoints: cluster.addresses, timeoutMs: 10_000 })
    }
    await save('q/a/1', '')
    const quotas = async (prefix: string) =>
      (await call('listKeys', { prefix, from: '' })).page!.quotas.map(
        (each) => `${each.prefix} ${each.ratio}`,
      )
    assert.deepEqual(await quotas('q/'), ['q/a/ 1', 'q/ 0.25'])
    assert.deepEqual(await quotas('q/b/'), ['q/ 0.25'])
    await assert.rejects(save('q/a/2', ''), { reason: 'QUOTA_EXCEEDED', message: /"q\/a\/"/ })
  })

  it('refuses bad requests', async () => {
    const invalid = { code: 'INVALID_ARGUMENT' }
    await assert.rejects(call('deleteTree', { prefix: '', revision: 1 }), invalid)
    await assert.rejects(save('€', ''), invalid)
    await assert.rejects(save('k', '', -1), invalid)
    await assert.rejects(call('saveKey', { key: 'k', base64: '*', seen: 0 }), invalid)
    await assert.rejects(call('leaseTimes', { leases: ['9'.repeat(19)] }), invalid)
  })

  it('shows a user only what they may read', async () => {
    const { client } = cluster
    await client.changeAccessControl({ action: 'addUser', user: 'root', password: 'secret' })
    await client.changeAccessControl({ action: 'addUser', user: 'ada', password: 'secret' })
    await client.changeAccessControl({ action: 'addRole', role: 'some' })
    for (const prefix of ['app/a/', 'app/c/'])
      await client.changeAccessControl({
        action: 'grantPermission',
        role: 'some',
        range: { prefix },
        read: true,
        write: false,
      })
    await client.changeAccessControl({ action: 'grantRole', user: 'ada', role: 'some' })
    await client.changeAccessControl({ action: 'enable' })
    await until('access control', async () => (await call('session', {})).access !== 'open')
    const { token } = await call('login', { user: 'ada', password: 'secret' })

    assert.deepEqual(await list('', token), ['app/ 3'])
    assert.deepEqual(await list('app/', token), ['app/a/ 2', 'app/c/ 1'])
    assert.deepEqual(await list('app/b/', token), [])
    assert.deepEqual((await call('listKeys', { prefix: '', from: '' }, token)).page!.quotas, [])
    assert.deepEqual((await call('measureKeys', { prefix: '' }, token)).sizes!.folders, [
      { key: 'app/', bytes: 42 },
    ])
    const { rows, total, searched, isRestricted } = await call(
      'searchKeys',
      { prefix: '', from: '', part: '1' },
      token,
    )
    assert.deepEqual(
      [rows.map(({ key }) => key), total, searched, isRestricted],
      [['app/a/1', 'app/c/1'], 3, 3, true],
    )
    assert.equal((await call('readKey', { key: 'app/a/1', seen: 0 }, token)).mayWrite, false)
    const { revision } = await call('countTree', { prefix: 'app/a/' }, token)
    const denied = { code: 'PERMISSION_DENIED' }
    await assert.rejects(call('readKey', { key: 'app/b/1', seen: 0 }, token), denied)
    await assert.rejects(call('keyHistory', { key: 'app/b/1', until: 0 }, token), denied)
    await assert.rejects(call('saveKey', { key: 'app/a/3', base64: '', seen: 0 }, token), denied)
    await assert.rejects(call('deleteTree', { prefix: 'app/a/', revision }, token), denied)
    await assert.rejects(
      call('copyTree', { prefix: 'app/a/', to: 'app/c/x/', revision, from: '' }, token),
      denied,
    )
  })
})
