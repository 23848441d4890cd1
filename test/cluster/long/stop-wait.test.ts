import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { TestCluster } from '../../support/cluster.ts'

describe('SIGTERM with --stop-wait-ms', () => {
  it('keeps a needed voter serving until the missing one is back, but does not delay a shutdown', async () => {
    await using cluster = await TestCluster.start({ flags: { '--stop-wait-ms': '600000' } })
    const client = cluster.client()
    const [missing, needed] = cluster.othersThan((await cluster.leader()).id)
    await missing!.kill()
    const stopped = needed!.stop()
    const reason = `the majority depends on this node: ${missing!.id} is not connected`
    await cluster.until('the reason in the log', () => needed!.log.includes(reason))
    await client.put('a', 'while waiting')
    assert.equal((await fetch(`http://${needed!.clientAddress}/readyz`)).status, 200)

    missing!.start()
    assert.equal((await stopped).code, 0)
    await client.put('a', 'afterward')

    const exits = await Promise.all(cluster.othersThan(needed!.id).map((node) => node.stop()))
    assert.deepEqual(
      exits.map(({ code }) => code),
      [0, 0],
    )
  })
})
