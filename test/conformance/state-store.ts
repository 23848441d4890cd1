import assert from 'node:assert/strict'
import { before, describe, it } from 'node:test'
import { KV_TUNING } from '../../src/kv/limits.ts'
import { KvStateMachine } from '../../src/kv/state-machine.ts'
import type { StateChange } from '../../src/kv/types.ts'
import type { StateStore } from '../../src/storage/state/state-store.ts'
import { LogMaker, put } from '../kv/support.ts'

/** Creates and reopens state stores. */
export interface StateStoreHost {
  /** An unopened store for a new, empty state. */
  create(): Promise<StateStore>
  /** Closes the store and returns an unopened one for the same state. */
  reopen(store: StateStore): Promise<StateStore>
}

const bytes = (...values: (number | string)[]) =>
  Buffer.concat(values.map((value) => (typeof value === 'string' ? Buffer.from(value) : Buffer.of(value))))

async function scanned(store: StateStore, prefix: Uint8Array): Promise<[string, string][]> {
  const rows: [string, string][] = []
  for await (const page of store.scan(prefix)) {
    assert.ok(page.length > 0, 'no page is empty')
    for (const [key, value] of page) {
      rows.push([Buffer.from(key).toString('latin1'), Buffer.from(value).toString('latin1')])
    }
  }
  return rows
}

/** What every state store must do. */
export function stateStoreConformance(name: string, open: () => Promise<StateStoreHost>): void {
  describe(`state store: ${name}`, () => {
    let host: StateStoreHost
    before(async () => (host = await open()))

    async function withStore(run: (store: StateStore) => Promise<void>): Promise<void> {
      const store = await host.create()
      await store.open()
      try {
        await run(store)
      } finally {
        await store.close()
      }
    }

    it('starts empty', () =>
      withStore(async (store) => {
        assert.equal(store.get(bytes('a')), undefined)
        assert.deepEqual(await scanned(store, bytes()), [])
      }))

    it('returns what was written, including empty values, but not what was deleted', () =>
      withStore(async (store) => {
        await store.write([
          [bytes('a'), bytes('1')],
          [bytes('b'), bytes()],
          [bytes('c'), bytes('3')],
        ])
        await store.write([
          [bytes('a'), bytes('2')],
          [bytes('c'), undefined],
          [bytes('d'), undefined],
        ])
        assert.deepEqual(Buffer.from(store.get(bytes('a'))!), bytes('2'))
        assert.equal(store.get(bytes('b'))?.length, 0)
        assert.equal(store.get(bytes('c')), undefined)
      }))

    it('applies the last change to a key in a batch', () =>
      withStore(async (store) => {
        await store.write([
          [bytes('a'), bytes('1')],
          [bytes('a'), undefined],
          [bytes('b'), undefined],
          [bytes('b'), bytes('2')],
        ])
        assert.deepEqual(await scanned(store, bytes()), [['b', '2']])
      }))

    it('scans by prefix in byte order', () =>
      withStore(async (store) => {
        const keys = [
          bytes('k'),
          bytes('k', 0),
          bytes('k', 0x7f),
          bytes('k', 0x80),
          bytes('k', 0xff, 0xff),
          bytes('l'),
        ]
        await store.write(
          [bytes('j', 0xff), ...keys, bytes(0xff), bytes(0xff, 0xff, 1)].map((key) => [key, bytes('v')]),
        )
        const names = async (prefix: Uint8Array) => (await scanned(store, prefix)).map(([key]) => key)
        assert.deepEqual(
          await names(bytes('k')),
          keys.slice(0, 5).map((key) => key.toString('latin1')),
        )
        assert.deepEqual(await names(bytes(0xff)), ['\xff', '\xff\xff\x01'])
        assert.deepEqual(await names(bytes(0xff, 0xff)), ['\xff\xff\x01'])
        assert.deepEqual(await names(bytes('k', 0xff)), ['k\xff\xff'])
        assert.equal((await names(bytes())).length, 9)
      }))

    it('writes, scans and persists more than one page and one slice', async () => {
      const changes: StateChange[] = Array.from({ length: 3500 }, (_, i) => [
        bytes('k', String(i).padStart(5, '0')),
        Buffer.alloc(400, i),
      ])
      let store = await host.create()
      await store.open()
      let taken = 0
      function* counted(): Generator<StateChange> {
        for (const change of changes) {
          taken++
          yield change
        }
      }
      await store.write(counted())
      assert.equal(taken, changes.length)
      store = await host.reopen(store)
      await store.open()
      const rows = await scanned(store, bytes('k'))
      assert.equal(rows.length, changes.length)
      assert.deepEqual(rows[3000], ['k03000', Buffer.alloc(400, 3000).toString('latin1')])
      await store.close()
    })

    it('hides a checkpoint from scans until it is complete', () =>
      withStore(async (store) => {
        const machine = await KvStateMachine.restore(store)
        const log = new LogMaker()
        for (let i = 0; i < 300; i++) machine.apply(log.command(put(`key ${i}`, 'x'.repeat(100))))
        let written = false
        const checkpoint = machine.freeze()!
        const inAll = Math.ceil(300 / KV_TUNING.rowChanges)
        const writing = store.writeCheckpoint(checkpoint, 1000).then(() => (written = true))
        while (!written) {
          const { length } = await scanned(store, bytes('r'))
          assert.ok(length === 0 || length === inAll, `${length} of ${inAll} rows`)
          await new Promise((resolve) => setTimeout(resolve, 1))
        }
        await writing
        machine.checkpointWritten()
        const snapshot = await store.snapshot(machine.liveRows())
        assert.equal(snapshot?.meta.position.index, 300)
        await snapshot.close()
        assert.equal((await KvStateMachine.restore(store)).stateHash(), machine.stateHash())
      }))

    it('exposes no partial data after a checkpoint fails halfway', () =>
      withStore(async (store) => {
        await store.write([[bytes('k', 'a'), bytes('1')]])
        function* failing(): Generator<StateChange> {
          yield [bytes('k', 'a'), bytes('2')]
          throw new Error('half-way')
        }
        await assert.rejects(store.writeCheckpoint({ early: failing(), final: [] }, 1), /half-way/)
        await scanned(store, bytes('k')).then(
          (rows) => assert.deepEqual(rows, [['ka', '1']], 'nothing was written'),
          (error: unknown) => assert.match(String(error), /half-way/),
        )
      }))

    it('opens at the previous checkpoint if the last one was interrupted after writing keys', async () => {
      let store = await host.create()
      await store.open()
      const machine = await KvStateMachine.restore(store)
      const log = new LogMaker()
      const putAll = (value: string): void => {
        for (let i = 0; i < 100; i++) machine.apply(log.command(put(`key ${i}`, value.repeat(100))))
      }
      putAll('a')
      await store.writeCheckpoint(machine.freeze()!, 1000)
      machine.checkpointWritten()
      const hash = machine.stateHash()
      const rows = await scanned(store, bytes())
      putAll('b')
      function* cutOff(): Generator<StateChange> {
        throw new Error('cut off')
      }
      await assert.rejects(
        store.writeCheckpoint({ early: machine.freeze()!.early, final: cutOff() }, 1000),
        /cut off/,
      )
      store = await host.reopen(store)
      await store.open()
      assert.deepEqual(await scanned(store, bytes()), rows)
      assert.equal((await KvStateMachine.restore(store)).stateHash(), hash)
      await store.close()
    })

    it('can exit a scan early', () =>
      withStore(async (store) => {
        await store.write(Array.from({ length: 2500 }, (_, i) => [bytes(String(i)), bytes('v')]))
        for await (const page of store.scan(bytes())) {
          assert.ok(page.length < 2500)
          break
        }
        await store.write([[bytes('x'), bytes('y')]])
      }))

    it('writes nothing if the changes fail halfway', () =>
      withStore(async (store) => {
        function* failing(): Generator<StateChange> {
          yield [bytes('a'), bytes('1')]
          throw new Error('half-way')
        }
        await assert.rejects(store.write(failing()), /half-way/)
        assert.equal(store.get(bytes('a')), undefined)
      }))

    it('refuses to be used before it is open', async () => {
      const store = await host.create()
      assert.throws(() => store.get(bytes('a')), /The state store is not open/)
    })
  })
}
