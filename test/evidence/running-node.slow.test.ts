// The cases of data-directory.slow.test.ts that need running nodes.
import assert from 'node:assert/strict'
import { existsSync, readdirSync, rmSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { BalsaClient } from '../../src/client/client.ts'
import { peersOf, type Settings, STABLE_LEADER, startLiveNode, startMember } from '../support/live-cluster.ts'
import { needs } from '../support/needs.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { until } from '../support/until.ts'
import { balsa } from '../cli/support/balsa.ts'

describe('running nodes that lose old segments', needs('posix'), () => {
  for (const finder of ['the scrub', 'a lagging follower'])
    it(`keep serving when ${finder} finds that`, async () => {
      const [peers, parent, lines] = [await peersOf(3), temporaryDirectory(), [] as string[]]
      const scrub: Settings =
        finder === 'the scrub' ? { scrubIntervalMs: '200', scrubBytesPerSecond: '1GiB' } : {}
      const settings = { ...STABLE_LEADER, ...scrub, checkpointIntervalMs: '100', logLevel: 'warn' }
      const start = (id: string) =>
        startMember({ id, peers, dir: join(parent, id), clusterName: 'test' }, settings, {
          write: (line) => lines.push(line),
        })
      const [n1, n2, n3] = await Promise.all([start('n1'), start('n2'), start('n3')])
      await using _first = n1
      await using _second = n2
      await using client = new BalsaClient({
        endpoints: [n1.clientAddress, n2.clientAddress],
        timeoutMs: 30_000,
      })
      const fillUpTo = async (segment: string) => {
        while (!['n1', 'n2'].every((id) => existsSync(join(parent, id, segment))))
          await client.put('blob', Buffer.alloc(500_000))
      }
      await fillUpTo('log-1')
      await n3.stop()
      await fillUpTo('log-4')
      await client.put('color', 'blue')
      await until('checkpoints', async () =>
        (await client.status()).nodes.every(
          (node) => node.id === 'n3' || node.checkpointIndex === node.lastIndex,
        ),
      )

      for (const location of ['n1', 'n2'].flatMap((id) =>
        ['log', 'log-1', 'log-2'].map((it) => join(parent, id, it)),
      ))
        for (const file of readdirSync(location))
          if (file.endsWith('.log')) rmSync(join(location, file), { force: true })
      const warnings = () =>
        lines.filter((line) => /old log entries are lost.*Take a backup/.test(line)).length
      if (finder === 'the scrub') await until('both warnings', () => warnings() === 2)
      await using restarted = await start('n3')
      await using reader = new BalsaClient({ endpoints: [restarted.clientAddress] })
      await until(
        'the follower',
        async () => (await reader.get('color', { consistency: 'stale' }))?.text() === 'blue',
      )
      assert.ok(warnings() >= 1)
      const hasNewFirst = (id: string) =>
        existsSync(join(parent, id, 'log', 'CURRENT')) &&
        readdirSync(join(parent, id, 'log')).some((it) => it.endsWith('.log'))
      await until('a new first database', () => ['n1', 'n2'].some(hasNewFirst))
      await client.put('color', 'green')
      assert.equal((await client.status()).nodes.filter(({ lastIndex }) => lastIndex).length, 3)
    })
})

describe('a state that is rebuilt from another node', () => {
  it('is not taken from a cluster that only has the same name and ids', async () => {
    const data = temporaryDirectory()
    {
      await using own = await startLiveNode({ data, logKeepBytes: '0', checkpointIntervalMs: '100' })
      await using client = new BalsaClient({ endpoints: [own.clientAddress] })
      await until('a trimmed log', async () => {
        await client.put('key', 'own')
        // The first trim follows the first rotation, and then empties the first segment.
        const files = readdirSync(join(data, 'log')).filter((name) => /\.(ldb|log)$/.test(name))
        return files.every((name) => !statSync(join(data, 'log', name), { throwIfNoEntry: false })?.size)
      })
    }
    await using stranger = await startLiveNode()
    const before = readdirSync(data)
    const result = await balsa(
      'recover',
      '--data',
      data,
      '--rebuild',
      '--yes',
      '--endpoints',
      stranger.clientAddress,
    )
    assert.match(result.errors, /another cluster with the same name/)
    assert.equal(result.exitCode, 2)
    assert.deepEqual(readdirSync(data), before)
  })
})
