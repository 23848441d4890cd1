import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { describe, it } from 'node:test'
import { revisionsIn, type WatchResponse } from '../../src/standby/etcd-events.ts'
import { BalsaClient } from '../../src/index.ts'
import { balsa } from '../cli/support/balsa.ts'
import { allFeatures, startLiveNode } from '../support/live-cluster.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { until } from '../support/until.ts'

function event(key: string, revision: number, version: number, more = {}): WatchResponse['events'][0] {
  const numbers = { create_revision: '0', mod_revision: `${revision}`, version: `${version}`, lease: '0' }
  return { kv: { key: Buffer.from(key), value: Buffer.alloc(0), ...numbers, ...more } }
}

/** The revisions after 1, the progress reports, and the code of the final error. */
async function outcomeOf(...responses: Partial<WatchResponse>[]): Promise<string[]> {
  const usual = { header: { revision: '9' }, compact_revision: '0', events: [] }
  const stream = Readable.from(responses.map((response) => ({ ...usual, ...response })))
  const seen: string[] = []
  try {
    for await (const { revision, changes } of revisionsIn(stream, 1, (at) => seen.push(`at ${at}`)))
      seen.push(`${revision}${changes.map(({ key, value }) => (value ? '+' : '-') + String(key)).join('')}`)
  } catch (error) {
    seen.push((error as { code: string }).code)
  }
  return seen
}

describe('etcd watch events', () => {
  it('are assembled into whole revisions, wherever the fragments end', async () => {
    const outcome = await outcomeOf(
      { created: true },
      { events: [event('old', 1, 1), event('a', 2, 1), event('b', 3, 1)], fragment: true },
      {},
      { events: [event('a', 3, 0)] },
      {},
      { events: [event('half', 10, 1)], fragment: true },
    )
    assert.deepEqual(outcome, ['2+a', '3+b-a', 'at 9', 'UNAVAILABLE'])
  })

  it('keep the net effect on a key that changes twice', async () => {
    const versions = { brief: [1, 0], gone: [2, 0], again: [0, 1] }
    const events = Object.entries(versions).flatMap(([key, both]) => both.map((each) => event(key, 5, each)))
    assert.deepEqual(await outcomeOf({ events }), ['5-gone+again', 'UNAVAILABLE'])
  })

  it('trigger a new copy after a compaction, or for a huge revision', async () => {
    assert.deepEqual(await outcomeOf({ canceled: true, compact_revision: '7' }), ['COMPACTED'])
    const value = Buffer.alloc(8 * 1024 * 1024)
    const events = [event('a', 2, 1, { value }), event('a', 3, 2, { value }), event('b', 3, 1, { value })]
    assert.deepEqual(await outcomeOf({ events }), ['2+a', 'COMPACTED'])
  })

  it('stop at a negative lease', async () => {
    assert.deepEqual(await outcomeOf({ events: [event('a', 2, 1, { lease: '-1' })] }), ['INVALID_ARGUMENT'])
  })
})

describe('balsa follow etcd://', () => {
  it('logs in, copies a prefix with its leases, and keeps up', async () => {
    const followPasswordFile = join(temporaryDirectory(), 'password')
    await using source = await startLiveNode()
    await using standby = await startLiveNode({
      clusterName: 'standby',
      followUser: 'root',
      followPasswordFile,
    })
    await Promise.all([allFeatures([source]), allFeatures([standby])])
    const login = { user: 'root', password: 'sesame' }
    await using anybody = new BalsaClient({ endpoints: [source.clientAddress] })
    await anybody.changeAccessControl({ action: 'addUser', ...login })
    await anybody.changeAccessControl({ action: 'grantRole', user: 'root', role: 'root' })
    await anybody.changeAccessControl({ action: 'enable' })
    await using there = new BalsaClient({ endpoints: [source.clientAddress], login })
    await using here = new BalsaClient({ endpoints: [standby.clientAddress], login })
    const follow = (address = source.clientAddress) =>
      balsa(
        'follow',
        `etcd://${address}`,
        '--prefix',
        'a/',
        '--endpoints',
        standby.clientAddress,
        '--user',
        'root:sesame',
      )
    const reaches = ({ revision }: { revision: number }) =>
      until(`revision ${revision}`, async () => {
        const { nodes } = await here.status()
        return nodes.some(({ follow }) => follow?.copying === false && follow.revision >= revision)
      })

    assert.match((await follow()).errors, /cannot read --follow-password-file/)
    await writeFile(followPasswordFile, 'wrong')
    assert.match((await follow()).errors, /authentication failed.*--follow-user/s)
    for (const password of ['wrong', 'sesame\n\n', 'sesame\r\n\r\n', ' sesame']) {
      await writeFile(followPasswordFile, password)
      const direct = await balsa('follow', source.clientAddress, '--endpoints', standby.clientAddress)
      for (const { errors } of [await follow(), direct]) {
        assert.equal(errors.includes('whitespace'), password !== 'wrong', errors)
        assert.doesNotMatch(errors, /--user|BALSA_USER/)
      }
    }
    const overTls = await balsa(
      'follow',
      `https://${source.clientAddress}`,
      '--endpoints',
      standby.clientAddress,
    )
    assert.match(overTls.errors, /--follow-tls-/)
    assert.doesNotMatch(overTls.errors, /BALSA_CLIENT_TLS/)
    await writeFile(followPasswordFile, `\ufeff${login.password}\r\n`, 'utf16le')
    assert.match((await follow('127.0.0.1')).errors, /invalid address/)

    const copied = await there.putMany(Array.from({ length: 100 }, (_, i) => [`a/${i}`, 'old'] as const))
    await here.changeAccessControl({ action: 'addUser', ...login })
    await here.changeAccessControl({ action: 'enable' })
    assert.equal((await follow()).exitCode, 0)
    await reaches(copied)
    await there.put('a/1', '', { ttlMs: 600_000 })
    await there.deleteRange({ prefix: 'a/2' })
    await reaches(await there.put('outside', ''))
    const contentsOf = async (client: BalsaClient, prefix: string): Promise<unknown[]> => {
      const contents: unknown[] = (await client.leases()).map(({ id, ttlMs }) => [id, ttlMs])
      for await (const entry of client.scan({ prefix })) contents.push(entry)
      return contents
    }
    assert.deepEqual(await contentsOf(here, ''), await contentsOf(there, 'a/'))
  })
})
