import assert from 'node:assert/strict'
import { KvStateMachine } from '../../src/kv/state-machine.ts'
import { clusterIdOf } from '../../src/storage/identity.ts'
import { MemoryStateStore } from '../../src/storage/memory-stores.ts'
import type { BackupHead } from '../../src/wire/admin/cluster.ts'
import { bytes, LogMaker, put } from '../kv/support.ts'

/** The backup that a node sends for a small store with a session: revision 4, and a key `b` with lease 7. */
export async function smallCopy(nodeId = 'n1'): Promise<{ head: BackupHead; chunks: readonly Uint8Array[] }> {
  const store = new MemoryStateStore()
  await store.open()
  const machine = await KvStateMachine.restore(store)
  const log = new LogMaker()
  const entries = [log.open(), log.command(put('a', '1'))]
  entries.push(log.command({ type: 'grantLease', lease: 7n, ttlMs: 1000 }))
  entries.push(log.command({ type: 'put', key: bytes('b'), value: bytes('2'), lease: 7n }, 1, 1, 1))
  entries.push(log.command({ type: 'delete', key: bytes('a') }), log.time(99))
  for (const entry of entries) machine.apply(entry)
  await store.writeCheckpoint(machine.freeze()!)
  machine.checkpointWritten()
  const snapshot = await store.snapshot(machine.liveRows())
  assert.ok(snapshot, 'there is a checkpoint')
  const chunks: Uint8Array[] = []
  for await (const chunk of snapshot.chunks()) chunks.push(chunk.bytes)
  const head = {
    clusterId: clusterIdOf('old', ['n1']),
    clusterName: 'old',
    nodeId,
    version: '1.2.3',
    meta: snapshot.meta.encoded,
    estimatedBytes: 0,
  }
  return { head, chunks }
}
