import assert from 'node:assert/strict'
import { it } from 'node:test'
import { METRICS, type Reading } from '../../src/telemetry/metrics.ts'
import { archiveStatus } from '../../src/wire/recovery/archive.ts'
import { followStatus } from '../../src/wire/recovery/follow.ts'
import { startLiveNode } from '../support/live-cluster.ts'

const read = (name: string, reading: object) =>
  METRICS.find((metric) => metric.name === name)!.read({ view: { role: 'leader' }, ...reading } as Reading)

it('a scrape omits unknown values, and keeps real zeros', async (t) => {
  const node = await startLiveNode()
  t.after(() => node.stop())
  const text = await (await fetch(`http://${node.clientAddress}/metrics`)).text()
  assert.deepEqual(text.match(/^balsa_(archive|follow)_.*/gm), ['balsa_archive_enabled 0'])
})

it('the progress of an archive is unknown until the leader has found a base', () => {
  const starting = archiveStatus.decode(new Uint8Array())
  for (const name of ['balsa_archive_lag_seconds', 'balsa_archive_revision']) {
    assert.equal(read(name, { archive: starting }), undefined)
    assert.equal(read(name, { archive: { ...starting, baseAtMs: 1 } }), 0)
  }
  assert.equal(read('balsa_archive_lag_seconds', { archive: { ...starting, behindMs: 2000 } }), 2)
})

it('the lag of a standby is unknown until its source responds or it is late', () => {
  const lag = (follow: object) =>
    read('balsa_follow_lag_seconds', { follow: { ...followStatus.decode(new Uint8Array()), ...follow } })
  assert.deepEqual([lag({}), lag({ sourceRevision: 5 }), lag({ lagMs: 61_000 })], [undefined, 0, 61])
})
