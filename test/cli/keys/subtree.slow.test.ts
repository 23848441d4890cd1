import assert from 'node:assert/strict'
import type { EventEmitter } from 'node:events'
import { after, before, beforeEach, describe, it } from 'node:test'
import { BalsaClient } from '../../../src/client/client.ts'
import { LiveCluster } from '../../support/live-cluster.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { balsaIn, realWorld } from '../support/balsa.ts'
import { fakeWorld } from '../support/fake-context.ts'

/** Called before each of a command's transactions, with its 1-based number. */
type TransactionHook = (transaction: number, signals: EventEmitter) => unknown

describe('copy and move', () => {
  let dir: string
  let cluster: LiveCluster
  let client: BalsaClient

  before(async () => {
    dir = temporaryDirectory()
    cluster = await LiveCluster.start(dir, 1, 'subtree')
    client = cluster.client
  })
  after(async () => {
    await cluster[Symbol.asyncDispose]()
  })
  beforeEach(() => client.deleteRange({ from: '' }))

  /** Runs a command while other clients use the store. */
  async function balsa(args: string, beforeTransaction: TransactionHook = () => {}) {
    let transactions = 0
    class Watched extends BalsaClient {
      override async transaction(...given: Parameters<BalsaClient['transaction']>) {
        await beforeTransaction(++transactions, world.signals)
        return await super.transaction(...given)
      }
    }
    const world = realWorld({ connect: async (options) => new Watched(options) })
    const outcome = await balsaIn(world, ...args.split(' '), '--endpoints', cluster.addresses.join())
    return { ...outcome, transactions }
  }

  const putAll = (entries: Record<string, string>) => client.putMany(Object.entries(entries))

  /** All keys with the first letters of their values. */
  async function stored(prefix = ''): Promise<Record<string, string>> {
    const found: Record<string, string> = {}
    for await (const entry of client.scan({ prefix }))
      found[Buffer.from(entry.key).toString()] = entry.text().slice(0, 3)
    return found
  }

  /** Three values, two of which fit into one batch. */
  const putLarge = () => putAll(Object.fromEntries(['1', '2', '3'].map((i) => [`a/${i}`, i.repeat(800_000)])))

  it('write 2,500 keys atomically, keep them when interrupted, and finish when rerun', async () => {
    const names = Array.from({ length: 2501 }, (_, i) => `a/${i}`)
    const { revision } = await client.putMany([...names, 'ab'].map((name) => [name, name]))
    const stopped = await balsa('move a/ b/', (_, signals) => signals.emit('SIGINT'))
    assert.equal(stopped.exitCode, 130)
    assert.match(stopped.errors, /moving 2,501 keys in batches/)
    assert.match(
      stopped.errors,
      /interrupted by SIGINT .*before that, 2,500 keys were moved.*\n.*Run the command again/,
    )
    assert.deepEqual(await stored('a'), { 'a/999': 'a/9', ab: 'ab' })
    assert.equal((await balsa('move a/ b/')).text, `moved 1 (revision ${revision + 2})\n`)
    assert.equal(await client.count({ prefix: 'b/' }), 2501)
    assert.equal((await client.get('b/2500'))?.text(), 'a/2500')
  })

  it('overwrite different values only when requested', async () => {
    const entries = { 'a/1': 'one', 'a/2': 'two', 'b/1': 'one', 'b/2': 'old', 'b/3': 'own' }
    const { revision } = await putAll(entries)
    for (const command of ['copy', 'move']) {
      const refused = await balsa(`${command} --json a/ b/`)
      assert.equal(refused.exitCode, 1)
      assert.match(refused.errors, /^{"error":{"code":"ALREADY_EXISTS","message":"b\/2 already exists/)
      assert.deepEqual(await stored(), entries)
    }
    const moved = await balsa('move a/ b/ --overwrite --json')
    assert.equal(moved.text, `{"moved":2,"parts":1,"revision":${revision + 1},"left":0}\n`, moved.errors)
    assert.deepEqual(await stored(), { 'b/1': 'one', 'b/2': 'two', 'b/3': 'own' })
    const again = await balsa('move a/ b/')
    assert.equal(again.exitCode, 1)
    assert.match(again.errors, /no keys with the prefix a\//)
  })

  it('strip a prefix, unless a key would be renamed twice', async () => {
    await putAll({ 'a/b/1': 'one', 'a/b/b/2': 'two' })
    const refused = await balsa('move a/b/ a/')
    assert.equal(refused.exitCode, 2)
    assert.match(refused.errors, /the destination key for a\/b\/b\/2 would still start with a\/b\/:/)
    assert.equal((await balsa('move a/b/b/ a/b/')).exitCode, 0)
    assert.equal((await balsa('move a/b/ a/')).exitCode, 0)
    assert.deepEqual(await stored(), { 'a/1': 'one', 'a/2': 'two' })
  })

  it('handle binary keys and the end of the keyspace', async () => {
    await client.put(Buffer.from('ffff01', 'hex'), 'one')
    assert.equal((await balsa('move --hex ffff 00')).exitCode, 0)
    assert.equal((await client.get(Buffer.from('0001', 'hex')))?.text(), 'one')
  })

  it('write nothing if a new name would be too long', async () => {
    const long = `a/${'x'.repeat(65_534)}`
    await putAll({ 'a/1': 'one', [long]: 'two' })
    const refused = await balsa('move a/ abc/')
    assert.equal(refused.exitCode, 2)
    assert.match(refused.errors, /would be 65538 bytes long; the maximum is 65536/)
    assert.equal(refused.transactions, 0)
  })

  it('copy a single point in time, and never overwrite concurrent writes', async () => {
    await putLarge()
    const copied = await balsa('copy a/ b/', async (transaction) => {
      if (transaction === 1) await client.put('a/3', 'new')
      if (transaction === 2) await client.put('b/3', 'own')
    })
    assert.equal(copied.exitCode, 1)
    assert.match(copied.errors, /b\/3 already exists .*before that, 2 keys were copied/)
    assert.deepEqual(await stored('b/'), { 'b/1': '111', 'b/2': '222', 'b/3': 'own' })
    assert.equal((await balsa('copy a/ b/ --overwrite', () => client.put('a/3', 'late'))).exitCode, 0)
    assert.deepEqual(await stored(), {
      'a/1': '111',
      'a/2': '222',
      'a/3': 'lat',
      'b/1': '111',
      'b/2': '222',
      'b/3': 'new',
    })
  })

  it('move concurrently changed keys, atomically if the subtree is small', async () => {
    await putAll({ 'a/1': 'one', 'a/2': 'two', 'a/3': 'thr' })
    const moved = await balsa('move a/ b/', async (transaction) => {
      if (transaction === 1) await client.put('a/1', 'new')
      if (transaction === 2) await client.delete('a/2')
      if (transaction === 3) await client.put('a/4', 'fou')
    })
    assert.equal(moved.transactions, 3)
    assert.match(moved.text, /^moved 2 \(/)
    assert.match(moved.errors, /not moved: 1 key created under a\/ during the move/)
    assert.deepEqual(await stored(), { 'a/4': 'fou', 'b/1': 'new', 'b/3': 'thr' })
  })

  it('move smaller batches under concurrent writes, and leave newly created keys alone', async () => {
    await putLarge()
    const moved = await balsa('move --json a/ b/', async (transaction) => {
      if (transaction === 1) await client.put('a/2', 'new')
      if (transaction === 3) await putAll({ 'a/0': 'new', 'a/1': 'new', 'a/4': 'new' })
    })
    assert.match(moved.text, /^{"moved":3,"parts":2,"revision":\d+,"left":3}/, moved.errors)
    assert.deepEqual(await stored('b/'), { 'b/1': '111', 'b/2': 'new', 'b/3': '333' })
  })

  it('give up if a small subtree keeps changing', async () => {
    await putAll({ 'a/1': 'one' })
    const busy = await balsa('move a/ b/ --timeout 100ms', () => client.put('a/1', 'new'))
    assert.equal(busy.exitCode, 3)
    assert.match(
      busy.errors,
      /the keys starting at a\/1 are being modified faster than .*\nNothing was changed/,
    )
    assert.deepEqual(await stored(), { 'a/1': 'new' })
  })

  const refused: [string, RegExp][] = [
    ['move a/ a/', /are the same/],
    ['copy a/ a/b/', /destination must not start with the source/],
    ['move  a/', /must not be empty/],
    ['move a/ ', /must not be empty/],
    ['copy --hex a/ 00', /"a\/" is not valid hex/],
    ['move a/ --overwrite b/', /--overwrite could be either an option or a key/],
    ['rename a/ b/', /use `balsa move`/],
  ]
  for (const [line, message] of refused)
    it(`refuse "${line}"`, async () => {
      const world = fakeWorld()
      assert.equal(await world.run(...line.split(' ')), 2)
      assert.match(world.stderr.text, message)
      assert.equal(world.connections.length, 0)
    })
})
