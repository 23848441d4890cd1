import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { BalsaClient, type TransactionBody } from '../../../src/index.ts'
import { allFeatures, LiveCluster, type LiveNode, startLiveNode } from '../../support/live-cluster.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { balsa, balsaIn, balsaOk, realWorld } from '../support/balsa.ts'
import type { FakeOptions } from '../support/fake-context.ts'

let node: LiveNode
let client: BalsaClient
before(async () => {
  await allFeatures([(node = await startLiveNode())])
  client = new BalsaClient({ endpoints: [node.clientAddress], timeoutMs: 30_000 })
})
after(async () => {
  await client.close()
  await node.stop()
})

const run = (line: string, stdin = '', options: FakeOptions = {}) =>
  balsaIn(
    realWorld({ stdin, ...options }),
    '--endpoints',
    node.clientAddress,
    '--timeout',
    '30s',
    ...line.split(' '),
  )
const undoAfter = (prefix: string, revision: number) =>
  run(`changes ${prefix} --from-revision ${revision + 1} --undo`)
const stateOf = async (prefix: string) =>
  (await client.scan({ prefix }).toArray()).map(({ key, value, lease }) => [key, value, lease])
const currentRevision = async () => (await client.read(['-'])).revision

describe('balsa changes', () => {
  it('prints times, and old and new values', async () => {
    await client.put('a/k', 'x\ty')
    await client.delete('a/k')
    assert.match(
      (await run('changes a/ --since 1h')).text,
      /^\d{4}-.*\t2\ta\/k\t\(none\)\tx\\ty\n.*\t3\ta\/k\tx\\ty\t\(deleted\)\n$/,
    )
    assert.match((await run('changes 61 --hex --from-revision 3')).text, /\t612f6b\t780979\t/)
    assert.match(
      (await run('changes --from-revision 3 --json')).text,
      /^{"type":"delete".*"time":"\d.*"previous":{"key":"a\/k","value":"x\\ty"/,
    )
    for (const line of ['changes a/', 'changes  --since 1h --undo', 'changes --since 1h --until 2h'])
      assert.equal((await run(line)).exitCode, 2, line)
  })

  it('continues across a restore', async () => {
    const [file, dir] = [join(temporaryDirectory(), 'backup'), temporaryDirectory()]
    await using source = await LiveCluster.start(temporaryDirectory(), 1, 'old')
    await allFeatures(source.nodes)
    await source.client.put('a/k', 'old')
    await source.client.delete('a/k')
    await balsaOk('backup', file, '--endpoints', source.addresses.join())
    await balsaOk('restore', file, '--dir', dir, '--nodes', '1', '--cluster-name', 'new')
    await using cluster = await LiveCluster.start(dir, 1, 'new')
    await allFeatures(cluster.nodes)
    const revisions = async (...flags: string[]) => {
      const { text, exitCode, errors } = await balsa(
        'changes',
        ...flags,
        '--endpoints',
        cluster.addresses.join(),
      )
      assert.equal(exitCode, 0, errors)
      return text.match(/(?<=\t)\d+(?=\t)/g)?.map(Number)
    }
    assert.deepEqual(await revisions('--from-revision', '3'), [3])
    assert.equal(await revisions('--from-revision', '4'), undefined)
    const { revision } = await cluster.client.put('a/k', 'new')
    assert.deepEqual(await revisions('--since', '1h'), [2, 3, revision])
  })
})

describe('an undo', () => {
  it('reverts the net changes in one revision, and only once', async () => {
    const binary = Buffer.from('b/\xff', 'latin1')
    const { revision } = await client.putMany([
      ['b/changed', '1'],
      ['b/deleted', ''],
      ['b/same', '1'],
      [binary, binary],
    ])
    const original = await stateOf('b/')
    await client.deleteRange({ prefix: 'b/' })
    await client.putMany({ 'b/changed': '2', 'b/same': '1', 'b/new': '1', 'b/brief': '1' })
    await client.put('b/changed', '1', { ttlMs: 600_000 })
    const last = await client.delete('b/brief')
    const file = join(temporaryDirectory(), 'undo.json')
    writeFileSync(file, (await undoAfter('b/', revision)).text)
    assert.equal(
      (await run(`import ${file} --dry-run`)).text,
      'update\tb/changed\t1\ncreate\tb/deleted\t\ndelete\tb/new\ncreate\t0x622fff\t0x622fff\n',
    )
    assert.equal((await run(`import ${file}`)).errors, 'reverted 4 keys\n')
    assert.equal((await run(`import ${file}`)).errors, 'reverted 0 keys; 4 needed no change\n')
    assert.deepEqual(await stateOf('b/'), original)
    assert.equal(await currentRevision(), last.revision + 1)
  })

  it('leaves locks alone, and says so', async () => {
    const released = await client.lock('c/old')
    const revision = await currentRevision()
    await released.release()
    const held = await client.lock('c/new')
    const { text, errors } = await undoAfter('c/', revision)
    assert.equal(text, '')
    assert.match(errors, /skipping 2 keys with a lease/)
    await held.release()
  })

  it('checks all keys first, guards each transaction, and can be resumed', async () => {
    const { revision } = await client.putMany(
      Array.from({ length: 5002 }, (_, i) => [`d/${1000 + i}`, 'old'] as const),
    )
    await client.deleteRange({ prefix: 'd/' })
    const { text } = await undoAfter('d/', revision)
    await client.put('d/6001', 'later')
    const refused = await run('import - --json', text)
    assert.equal(refused.exitCode, 1)
    assert.match(refused.errors, /"CONFLICT".*d\/6001/)
    assert.equal(await client.count({ prefix: 'd/' }), 1)

    const connect: FakeOptions['connect'] = async (options) =>
      Object.assign(new BalsaClient(options), {
        async transaction(body: TransactionBody) {
          await client.put('d/6000', 'later')
          return client.transaction(body)
        },
      })
    assert.match(
      (await run('import - --skip-conflicts', text, { connect })).errors,
      /changed during the import.*2501 keys were already written/,
    )
    assert.match(
      (await run('import - --skip-conflicts', text)).errors,
      /skipping 2 keys.*\nreverted 2499 keys; 2501 needed/,
    )
    assert.deepEqual((await client.getMany(['d/5999', 'd/6000', 'd/6001'])).map(String), [
      'old',
      'later',
      'later',
    ])
  })

  it('is atomic up to 5,000 keys', async () => {
    const { revision } = await client.putMany(Array.from({ length: 5000 }, (_, i) => [`e/${i}`, ''] as const))
    assert.equal(
      (await run('import -', (await undoAfter('e/', revision - 1)).text)).errors,
      'reverted 5000 keys\n',
    )
  })

  it('splits values that exceed a request', async () => {
    for (let i = 0; i < 10; i++) await client.put(`f/${i}`, 'x'.repeat(1_000_000))
    const { revision } = await client.deleteRange({ prefix: 'f/' })
    const { text } = await undoAfter('f/', revision - 1)
    assert.match((await run('import -', text)).errors, /^reverted 10 keys in \d transactions/)
    assert.match((await run('import -', text)).errors, /10 needed no change/)
  })

  it('writes nothing for a wrong file', async () => {
    const { revision } = await client.put('listed/k', '1')
    const good = '{"put":"g","value":"1","ifRevision":0}\n'
    const plain = '{"key":"h","value":"1"}\n'
    const cases: [input: string, error: RegExp, flags?: string][] = [
      [(await run('changes listed/ --from-revision 1 --json')).text, /list of changes.*--undo/],
      [good + good, /line 2: duplicate key/],
      [good + plain, /cannot be mixed/],
      [plain + good, /cannot be mixed/],
      [good + good.slice(0, 20), /line 2/],
      [`${good}{"put":"h","ifRevision":0}`, /"value" must be/],
      [`${good}{"delete":"h","ifRevision":"2"}`, /"ifRevision" must be/],
      [`${good}{"delete":"h","put":"h","ifRevision":2}`, /unexpected field/],
      [good, /--prefix/, ' --prefix x/'],
      [plain, /applies only/, ' --skip-conflicts'],
    ]
    for (const [input, error, flags = ''] of cases) {
      const { exitCode, errors } = await run(`import -${flags}`, input)
      assert.match(errors, error)
      assert.equal(exitCode, 2)
    }
    assert.equal(await currentRevision(), revision)
  })

  it('needs permission for all keys before it writes one', async () => {
    const next = (await currentRevision()) + 1
    for (const line of [
      'user add root secret',
      'user add ada secret',
      'role add web',
      'role grant web read p/ --prefix',
      'role grant web write p/a --prefix',
      'user grant ada web',
      'auth enable',
    ])
      assert.equal((await run(line)).exitCode, 0, line)
    const asAda = (line: string, stdin?: string) => run(`${line} --json --user ada:secret`, stdin)
    assert.equal((await asAda('changes p/ --since 1h')).exitCode, 0)
    assert.match((await asAda(`changes p --from-revision ${next}`)).errors, /PERMISSION_DENIED/)
    const keys = [...Array.from({ length: 5000 }, (_, i) => `p/a${i}`), 'p/b']
    const lines = keys.map((put) => JSON.stringify({ put, value: '', ifRevision: 0 }))
    assert.match((await asAda('import -', lines.join('\n'))).errors, /PERMISSION_DENIED.*\(0 keys were/)
  })
})
