import assert from 'node:assert/strict'
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import type { StatefulSet } from 'kubernetes-types/apps/v1.js'
import { balsaOk } from '../cli/support/balsa.ts'
import { startLiveNode } from '../support/live-cluster.ts'
import { needs, program } from '../support/needs.ts'
import { find, render } from './support/chart.ts'
import { expect, finish, RECOVER, Release } from './support/release.ts'

describe("the chart's maintenance jobs", needs(program('helm')), () => {
  it('restore a backup, and change nothing if it cannot be read', async () => {
    await using release = await Release.create('balsa-0')
    const source = join(release.dir, 'backup')
    await expect(release.request({ task: 'restore', source }), 1, /nothing was changed/)
    await release.start('balsa-0')
    assert.deepEqual([release.directories('balsa-0'), release.record['finished']], [['balsa'], undefined])

    await balsaOk('backup', source, '--data', release.path('balsa-0', 'balsa'))
    assert.deepEqual(await release.write('balsa-0', 'later'), ['later', 'old'])
    await finish(release.request({ task: 'restore', source }))
    await release.start('balsa-0')
    assert.deepEqual(await release.write('balsa-0', 'new'), ['new', 'old'])
  })

  it('leave a cluster that an empty pod joins, although a restore changes its name', async () => {
    await using release = await Release.create('balsa-0')
    const source = join(release.dir, 'backup')
    for (const task of [{ task: 'restore', source }, { task: 'restore', source, id: 2 }, RECOVER]) {
      rmSync(source, { force: true })
      await balsaOk('backup', source, '--data', release.path('balsa-0', 'balsa'))
      await finish(release.request(task))
      await release.start('balsa-0')
      await release.write('balsa-0', 'new')
    }
    const { env } = find<StatefulSet>(render(), 'StatefulSet', 'balsa').spec!.template.spec!.containers[0]!
    const clusterName = env!.find(({ name }) => name === 'BALSA_CLUSTER_NAME')!.value!
    await using leader = await release.node('balsa-0')
    const settings = { id: 'balsa-1', join: leader.clientAddress, clusterName, minFreeBytes: '0' }
    await using _joined = await startLiveNode(settings)
  })

  it('take effect once, however often the job runs', async () => {
    await using release = await Release.create('balsa-0')
    const job = release.request(RECOVER)
    await finish(job)
    const { finished } = release.record
    await expect(job, 0, /already finished/)
    await release.start('balsa-0')
    await expect(job, 1, /would discard all later writes/)
    assert.equal(release.record['finished'], finished)
    await finish(release.request({ ...RECOVER, id: 2 }))
    await expect(release.request(RECOVER), 1, /would discard all later writes/)
  })

  it('ignore a job that starts late or is replaced, but not one that outlasts its request', async () => {
    await using release = await Release.create('balsa-0')
    const late = release.request(RECOVER)
    release.change({ requested: '' })
    let requests = 0
    release.onRequest = () => requests++
    await expect(late, 1, /no longer requested/)
    assert.equal(requests, 0, 'its Role may be gone')

    const requestAtCommit = (requested: string) => {
      release.onRequest = (method) => {
        if (method === 'PATCH' && release.record['requested'] !== requested) release.change({ requested })
      }
    }
    requestAtCommit('stop-1')
    await expect(release.request(RECOVER), 1, /stop-1 has replaced this one/)
    assert.deepEqual([release.directories('balsa-0'), release.record['finished']], [['balsa'], undefined])
    requestAtCommit('')
    await finish(release.request(RECOVER))
  })

  it('mark outdated data in an inspection', async () => {
    await using release = await Release.create('balsa-0')
    await expect(release.request({ task: 'inspect' }), 0, /^balsa-0:\n[^]*last entry has term/)
    await finish(release.request(RECOVER))
    await expect(release.request({ task: 'inspect' }), 0, /balsa-0 has outdated data/)
    await release.start('balsa-0')
    assert.deepEqual(release.directories('balsa-0'), ['balsa', 'balsa.before'])
  })
})
