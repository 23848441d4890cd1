import assert from 'node:assert/strict'
import * as fs from 'node:fs'
import { describe, it } from 'node:test'
import { needs, program } from '../support/needs.ts'
import { until } from '../support/until.ts'
import { finish, RECOVER, Release } from './support/release.ts'

describe("the chart's pods", needs(program('helm')), () => {
  it('set their old data aside only once the new cluster runs', async () => {
    await using release = await Release.create('balsa-0', 'balsa-1')
    await finish(release.request(RECOVER))
    const early = release.initialize('balsa-1')
    await until('a failed attempt', () => early.output().includes('no leader has responded')).finally(() =>
      early.stop(),
    )
    assert.equal((await early.outcome).code, 143)
    assert.deepEqual(release.directories('balsa-1'), ['balsa'])

    await release.start('balsa-0')
    assert.deepEqual(await release.write('balsa-0', 'new'), ['new', 'old'])
    await using _leader = await release.node('balsa-0')
    await release.start('balsa-1')
    assert.deepEqual(release.directories('balsa-0'), ['balsa', 'balsa.before'])
    assert.deepEqual(release.directories('balsa-1'), ['balsa.before'])
  })

  it('start the old data if a job was interrupted, and delete what it had built', async () => {
    await using release = await Release.create('balsa-0')
    for (const name of ['balsa.staging', `balsa.staged-${'1'.repeat(32)}`])
      fs.mkdirSync(release.path('balsa-0', name))
    await release.start('balsa-0')
    assert.deepEqual(release.directories('balsa-0'), ['balsa'])
  })

  it('continue after a crash between any two steps of the switch', async () => {
    for (const renames of [1, 2]) {
      await using release = await Release.create('balsa-0')
      await finish(release.request(RECOVER))
      const path = (name: string) => release.path('balsa-0', name)
      const staged = fs.readdirSync(path('')).find((name) => name.startsWith('balsa.staged-'))!
      fs.renameSync(path('balsa'), path('balsa.before-1'))
      if (renames === 2) fs.renameSync(path(staged), path('balsa'))
      await release.start('balsa-0')
      assert.deepEqual(release.directories('balsa-0'), ['balsa', 'balsa.before'])
      assert.deepEqual(await release.write('balsa-0', 'new'), ['new', 'old'])
    }
  })

  it('keep the writes of nodes that an older chart started after the commit', async () => {
    await using release = await Release.create('balsa-0', 'balsa-1')
    await finish(release.request(RECOVER))
    await release.write('balsa-0', 'later')
    await release.start('balsa-0')
    assert.deepEqual(await release.write('balsa-0', 'new'), ['later', 'new', 'old'])
    await using _leader = await release.node('balsa-0')
    await release.start('balsa-1')
    assert.deepEqual(release.directories('balsa-1'), ['balsa'])
  })
})
