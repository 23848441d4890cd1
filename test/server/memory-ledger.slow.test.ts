import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { MIB } from '../../src/common/units.ts'
import { peersOf, launchMember } from '../support/live-cluster.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { until } from '../support/until.ts'

describe('a node with 256 MiB and no leader', () => {
  it('holds 8 MiB of puts, shows them under their name, and refuses the rest', async (t) => {
    const member = { id: 'n1', dir: temporaryDirectory(), peers: await peersOf(3), clusterName: 'ledger' }
    const node = await launchMember(member, { memory: '256MiB', electionMs: '5000' })
    t.after(() => node.kill())
    const metrics = async (): Promise<string> => (await fetch(`http://${node.clientAddress}/metrics`)).text()
    const heldBytes = async (): Promise<number> => {
      const text = await metrics()
      return Number(/^balsa_memory_used_bytes\{.*part="held requests".*\} (\d+)/m.exec(text)?.[1])
    }
    const body = JSON.stringify({ key: 'YQ==', value: Buffer.alloc(MIB).toString('base64') })
    const callers = new AbortController()
    const statuses: number[] = []
    const put = async (): Promise<void> => {
      const options = { method: 'POST', body, signal: callers.signal }
      statuses.push((await fetch(`http://${node.clientAddress}/v3/kv/put`, options)).status)
    }

    const puts = Promise.allSettled(Array.from({ length: 12 }, put))
    await until('the refusals', () => statuses.length >= 4)
    assert.equal(Math.round((await heldBytes()) / MIB), 8)
    assert.doesNotMatch(await metrics(), /^balsa_memory_used_bytes.* nan$/im)
    assert.deepEqual(statuses, [429, 429, 429, 429])

    callers.abort()
    await puts
    await until('the memory to be released', async () => (await heldBytes()) === 0)
  })
})
