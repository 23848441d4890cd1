import assert from 'node:assert/strict'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { balsaOk } from '../cli/support/balsa.ts'
import { until } from '../support/until.ts'
import { Site } from './support/site.ts'

const IDS = ['n1', 'n2', 'n3']

const SOURCES = [
  ['a backup', [], []],
  ["etcd's final snapshot", ['--format', 'etcd'], ['--final']],
] as const

for (const [source, format, flags] of SOURCES)
  describe(`a restore of ${source} that reached one of three nodes`, { concurrency: true }, () => {
    // The node whose id sorts first dials.
    for (const [first, second, third] of [IDS, IDS.toReversed()] as [string, string, string][])
      it(`waits for more than ${first}, and serves once ${second} is restored too`, async () => {
        await using site = await Site.create()
        const file = join(site.root, 'file')
        await site.start('n4')
        await site.must('n4', 'put', 'color', 'blue')
        await site.must('n4', 'backup', file, ...format)
        await site.kill('n4')
        const start = (id: string) => site.start(id, { peers: site.peers(...IDS), clusterName: 'second' })
        const restore = (id: string) => {
          const member = ['--node', id, '--members', IDS.join(), '--data', site.data(id)]
          return balsaOk('restore', file, ...flags, ...member, '--cluster-name', 'second')
        }

        await restore(first)
        for (const id of [second, third]) await start(id)
        await until('the empty nodes to meet', () => site.log.includes(`${third}: peer connected`))
        await start(first)
        const waiting = `waiting for ${[second, third].sort().join(', ')}`
        await until('the warning', () =>
          site.log.some((line) => line.startsWith(first) && line.endsWith(waiting)),
        )
        // The warning may come before the node has reached the others.
        await until('the reason', async () => {
          const { exitCode, text } = await site.at(first, 'status')
          assert.equal(exitCode, 3)
          return text.includes('lacks the restored data')
        })
        assert.deepEqual(
          site.log.filter((line) => /^n[123]: (this node is the leader|following)/.test(line)),
          [],
        )

        await site.wipe(second)
        await restore(second)
        await start(second)
        await site.ready(...IDS)
        for (const id of IDS) {
          // Nodes that have refused each other try again after five seconds.
          await until(`${id} to lead`, async () => (await site.at(id, 'transfer-leader', id)).exitCode === 0)
          assert.equal(await site.stored(id, 'color'), 'blue')
        }
      })
  })
