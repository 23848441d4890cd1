import assert from 'node:assert/strict'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { LiveCluster } from '../../support/live-cluster.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { balsa } from '../support/balsa.ts'
import { fakeWorld } from '../support/fake-context.ts'

describe('ranges on the command line', () => {
  it('get a longer timeout for deletion, unless the user sets one', async () => {
    const waits: unknown[] = []
    for (const more of [[], ['--timeout', '1s']]) {
      const world = fakeWorld({
        methods: { deleteRange: () => Promise.resolve({ deleted: 1, revision: 2 }) },
      })
      assert.equal(await world.run('delete', '--prefix', 'a', ...more), 0)
      waits.push((world.calls.at(-1) as [string, unknown, { timeoutMs: number }])[2].timeoutMs)
    }
    assert.deepEqual(waits, [120_000, 1000])
  })

  it('are deleted in batches, which leave their neighbors alone', async () => {
    await using cluster = await LiveCluster.start(temporaryDirectory(), 1, 'batches')
    const { client } = cluster
    const to = ['--endpoints', cluster.addresses.join()]
    const put = (prefix: string) => client.putMany(Array.from({ length: 25 }, (_, i) => [prefix + i, '']))
    for (const prefix of ['a/', 'b/', 'b0', 'c/']) await put(prefix)

    const progress: number[] = []
    const onProgress = ({ deleted }: { deleted: number }): void => void progress.push(deleted)
    const { revision } = await client.deleteInBatches({ prefix: 'b/' }, { batchSize: 10, onProgress })
    assert.deepEqual(progress, [10, 20, 25])
    assert.equal(
      (await client.namespace('c/').deleteInBatches({ prefix: '' }, { batchSize: 25 })).deleted,
      25,
    )
    await assert.rejects(client.deleteInBatches({ prefix: '' }, { batchSize: 0 }), /batchSize must be/)

    const deleted = await balsa('delete', '--prefix', 'a/', '--batches', ...to)
    assert.equal(deleted.text, `deleted 25 (revision ${revision + 2})\n`)
    assert.equal((await balsa('delete', '--prefix', 'a/', '--batches', ...to)).exitCode, 1)
    assert.equal((await balsa('delete', 'b01', '--batches', ...to)).exitCode, 2)
    assert.equal(await client.count({ prefix: '' }), 25)
  })

  it('are listed, counted, printed, exported and imported', async () => {
    const dir = temporaryDirectory()
    await using cluster = await LiveCluster.start(dir, 1, 'ranges')
    const to = ['--endpoints', cluster.addresses.join()]
    const pairs = Array.from({ length: 1500 }, (_, i) => [`jobs/${i % 3}/${i}`, `job ${i}`] as const)
    await cluster.client.putMany([...pairs, ['jobs/first', '1'], ['other', 'x\ty']])

    assert.equal((await balsa('ls', ...to)).text, 'jobs/\nother\n')
    assert.equal((await balsa('ls', 'jobs/', ...to)).text, 'jobs/0/\njobs/1/\njobs/2/\njobs/first\n')
    assert.equal((await balsa('ls', '--json', 'jobs/1', ...to)).text, '{"key":"jobs/1/","isFolder":true}\n')
    assert.equal((await balsa('count', ...to)).text, '1502\n')
    assert.equal((await balsa('count', '--json', 'jobs/1/', ...to)).text, '{"count":500}\n')
    assert.equal((await balsa('get', '--prefix', 'jobs/f', ...to)).text, 'jobs/first\t1\n')
    assert.equal((await balsa('get', '--prefix', '', '--limit', '2', '--raw', ...to)).text, 'job 0job 1002')
    const json = JSON.parse((await balsa('get', '--json', '--prefix', 'jobs/', ...to)).text) as {
      revision: number
      entries: unknown[]
    }
    assert.equal(json.entries.length, 1501)
    assert.equal(json.revision, 2)
    assert.equal(
      (await balsa('get', '--json', '--prefix', 'none', ...to)).text,
      '{"revision":2,"entries":[]}\n',
    )
    assert.equal((await balsa('get', 'a', '--prefix', 'b', ...to)).exitCode, 2)

    const transaction = JSON.stringify({
      if: [{ key: 'lock', exists: false }],
      then: [{ put: 'lock', value: 'me' }, { get: 'jobs/first' }],
      else: [{ get: 'lock' }],
    })
    const taken = await balsa('transaction', '--json', transaction, ...to)
    assert.equal(taken.exitCode, 0, taken.errors)
    assert.match(taken.text, /"results":\[\{\},\{"entry":\{"key":"jobs\/first","value":"1"/)
    const late = await balsa('transaction', transaction, ...to)
    assert.equal(late.exitCode, 1)
    assert.match(late.text, /"value": "me"/)
    assert.equal((await balsa('transaction', '{', ...to)).exitCode, 2)
    const mixed = await balsa('transaction', '{"then":[{"delete":{"prefix":"jobs/"},"limit":1}]}', ...to)
    assert.deepEqual([mixed.exitCode, (await balsa('count', 'jobs/', ...to)).text], [2, '1501\n'])
    assert.match(mixed.errors, /`limit` cannot be used with `delete`/)
    assert.equal((await balsa('delete', '--prefix', 'lo', ...to)).text, 'deleted 1 (revision 4)\n')
    assert.equal((await balsa('delete', '--prefix', 'lo', ...to)).exitCode, 1)
    assert.equal((await balsa('delete', ...to)).exitCode, 2)
    const unset = await balsa('delete', '--prefix', '', ...to)
    assert.equal(unset.exitCode, 2)
    assert.match(unset.errors, /--all/)

    assert.equal((await balsa('history', 'lock', ...to)).text, '4\t(deleted)\n3\tme\n')
    assert.match(
      (await balsa('history', 'lock', '--limit', '1', '--json', ...to)).text,
      /^{"type":"delete","key":"lock","encoding":"utf8","revision":4,"time":.*}\n$/,
    )
    assert.equal((await balsa('history', 'nothing', ...to)).exitCode, 1)

    const file = join(dir, 'jobs.jsonl')
    const exported = await balsa('export', 'jobs/', file, ...to)
    assert.equal(exported.exitCode, 0, exported.errors)
    assert.match(exported.errors, /exported 1501 keys/)
    assert.equal((await readFile(file, 'utf8')).split('\n').length, 1502)
    assert.equal((await balsa('export', 'jobs/', file, ...to)).exitCode, 2, 'the file exists')
    for (const key of ['jobs/first', 'jobs/0/0']) await cluster.client.delete(key)
    const imported = await balsa('import', file, ...to)
    assert.equal(imported.exitCode, 0, imported.errors)
    assert.equal((await cluster.client.get('jobs/0/0'))?.text(), 'job 0')
    assert.equal(await cluster.client.count({}), 1502)

    await writeFile(file, '{"key":"two\u2028lines","value":"\u2029"}')
    assert.match((await balsa('import', file, ...to)).errors, /imported 1 key\n/)
    assert.equal((await cluster.client.get('two\u2028lines'))?.text(), '\u2029')
    await cluster.client.delete('two\u2028lines')
    await writeFile(file, '{"key":"b64","value":"no base64!","encoding":"base64"}\n')
    assert.equal((await balsa('import', file, ...to)).exitCode, 2)
    await writeFile(file, '{"key":"new","value":"1"}\nnonsense\n')
    const broken = await balsa('import', file, ...to)
    assert.equal(broken.exitCode, 2)
    assert.match(broken.errors, /line 2: expected a record/)
    assert.match(broken.errors, /\b0 keys were already written/)
    assert.equal(await cluster.client.get('new'), undefined)
    assert.equal((await balsa('import', join(dir, 'none'), ...to)).exitCode, 2)
    assert.match((await balsa('delete', '--all', ...to)).text, /^deleted 1502 /)
    assert.equal(await cluster.client.count({}), 0)
  })
})
