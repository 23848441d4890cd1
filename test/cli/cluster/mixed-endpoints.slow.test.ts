import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { it } from 'node:test'
import { LiveCluster } from '../../support/live-cluster.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { balsa } from '../support/balsa.ts'

it('commands whose endpoints span two clusters report it, or use the cluster with the most endpoints', async () => {
  const dir = temporaryDirectory()
  await using staging = await LiveCluster.start(join(dir, 'staging'), 1, 'staging')
  await using production = await LiveCluster.start(join(dir, 'production'), 2, 'production')
  const [stray, own, other] = [...staging.addresses, ...production.addresses]
  for (const args of [
    ['put', 'k', 'v'],
    ['backup', join(dir, 'backup')],
  ]) {
    const { exitCode, errors } = await balsa(...args, '--endpoints', `${stray},${own}`)
    assert.equal(exitCode, 3)
    assert.match(errors, /the endpoints belong to different clusters/)
  }
  assert.equal(existsSync(join(dir, 'backup')), false)
  const all = ['--endpoints', `${stray},${own},${other}`]
  assert.equal((await balsa('put', 'k', 'v', ...all)).exitCode, 0)
  const backup = await balsa('backup', join(dir, 'backup'), '--json', ...all)
  assert.equal((JSON.parse(backup.text) as { clusterName: string }).clusterName, 'production')
  assert.equal(await staging.client.get('k'), undefined)
  const { text } = await balsa('status', ...all)
  assert.match(text, /2 of 2 nodes reachable/)
  assert.ok(text.includes(`${stray} belongs to another cluster (n1 of "staging")`))
})
