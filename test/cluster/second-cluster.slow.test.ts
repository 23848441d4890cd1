import assert from 'node:assert/strict'
import { cpSync, renameSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { balsa, balsaOk } from '../cli/support/balsa.ts'
import { until } from '../support/until.ts'
import { Site } from './support/site.ts'

/** Grows a cluster from `first`, and leaves the two others running without it. */
async function loseFounder(site: Site, first = 'n1', others = ['n2', 'n3']): Promise<void> {
  await site.start(first)
  await site.must(first, 'put', 'color', 'blue')
  await site.add(first, ...others)
  await site.wipe(first)
  await site.must(others[0]!, 'put', 'size', 'large')
}

async function assertDisplaced(site: Site, id: string, settings = {}): Promise<void> {
  const error = await (await site.start(id, settings)).stopped
  assert.equal(error?.exitCode, 8)
  assert.match(error.message, new RegExp(`start ${id} with --join 127.0.0.1:\\d+, .* members replace ${id}`))
}

/** Passes once the old nodes have called n1, and it still accepts writes. */
async function assertUndisturbed(site: Site): Promise<void> {
  site.log.length = 0
  await site.kill('n2', 'n3')
  for (const id of ['n2', 'n3']) await site.start(id)
  await site.must('n2', 'put', 'left', 'over')
  // A peer that was refused calls again after five seconds, now as a member of a majority.
  const since = performance.now()
  await until('another call', () => performance.now() - since > 6000)
  assert.ok(site.log.includes('n2: peer refused'))
  await site.must('n1', 'put', 'still', 'serving')
}

describe('the first node of a grown cluster', { concurrency: 3 }, () => {
  // The node whose id sorts first dials.
  for (const [first, ...others] of [
    ['n1', 'n2', 'n3'],
    ['n3', 'n1', 'n2'],
  ] as const)
    it(`stops if it is ${first} and has lost its disk, and stays down without the others`, async () => {
      await using site = await Site.create()
      await loseFounder(site, first, others)
      assert.equal(site.log.filter((line) => line.includes('--bootstrap off')).length, 1)
      await assertDisplaced(site, first)
      assert.match((await site.at(others[0], 'members', 'replace', first)).errors, /--join 127/)
      await site.kill(...others)
      await assert.rejects(site.start(first), { exitCode: 8 })
    })

  it('does not start empty with --bootstrap off', async () => {
    await using site = await Site.create()
    await assert.rejects(site.start('n1', { bootstrap: 'off' }), /add --join/)
  })

  it('keeps what it accepted while the others were down', async () => {
    await using site = await Site.create()
    await loseFounder(site)
    await site.kill('n2', 'n3')
    const second = await site.start('n1')
    await site.must('n1', 'put', 'accepted', 'meanwhile')
    for (const id of ['n2', 'n3']) await site.start(id)
    assert.equal((await second.stopped)?.exitCode, 8)
    await site.kill('n2', 'n3')

    const { exitCode, text } = await balsa('recover', '--data', site.data('n1'))
    assert.equal(exitCode, 8)
    assert.match(text, /balsa backup FILE --data .* delete the `verdict` file/)
    const [file, copy] = [join(site.root, 'file'), site.data('n4')]
    await balsaOk('backup', file, '--data', site.data('n1'))
    await balsaOk(
      'restore',
      file,
      '--node',
      'n4',
      '--members',
      'n4',
      '--data',
      copy,
      '--cluster-name',
      'copy',
    )
    await site.start('n4', { clusterName: 'copy' })
    rmSync(join(site.data('n1'), 'verdict'))
    await site.start('n1')
    await site.ready('n1', 'n4')
    for (const id of ['n1', 'n4']) assert.equal(await site.stored(id, 'accepted'), 'meanwhile')
  })

  it('stops on a copy of its disk from before the cluster grew, even if that was recovered', async () => {
    await using site = await Site.create()
    await site.start('n1')
    await site.must('n1', 'put', 'color', 'blue')
    await site.kill('n1')
    await balsaOk('recover', '--data', site.data('n1'), '--force-new-cluster', '--yes')
    await site.start('n1')
    await site.must('n1', 'put', 'color', 'red')
    await site.kill('n1')
    cpSync(site.data('n1'), site.data('copy'), { recursive: true })
    await loseFounder(site)
    renameSync(site.data('copy'), site.data('n1'))
    await assertDisplaced(site, 'n1')
  })

  it('is like any other member that starts empty without its cluster in its settings', async () => {
    await using site = await Site.create()
    await site.start('n1')
    await site.add('n1', 'n2', 'n3')
    await site.wipe('n3')
    await assertDisplaced(site, 'n3')
  })
})

describe('the leftover majority of an old cluster', { concurrency: 3 }, () => {
  async function grown(): Promise<Site> {
    const site = await Site.create()
    await site.start('n1')
    await site.must('n1', 'put', 'color', 'blue')
    await site.add('n1', 'n2', 'n3')
    return site
  }

  it('does not stop a recovered node', async () => {
    await using site = await grown()
    await site.kill('n1', 'n2', 'n3')
    await balsaOk('recover', '--data', site.data('n1'), '--force-new-cluster', '--yes')
    await site.start('n1')
    await assertUndisturbed(site)
  })

  for (const [source, format, flags] of [
    ['a backup', [], []],
    ["etcd's final snapshot", ['--format', 'etcd'], ['--final']],
  ] as const)
    it(`does not stop a node that was restored from ${source}`, async () => {
      await using site = await grown()
      const file = join(site.root, 'file')
      await site.must('n1', 'backup', file, ...format)
      await site.wipe('n1')
      const member = ['--node', 'n1', '--members', 'n1', '--data', site.data('n1')]
      await balsaOk('restore', file, ...flags, ...member, '--cluster-name', 'second')
      await site.start('n1', { clusterName: 'second' })
      await assertUndisturbed(site)
    })

  it('does not stop a new cluster with another name', async () => {
    await using site = await grown()
    await site.wipe('n1')
    await site.start('n1', { clusterName: 'billing' })
    await assertUndisturbed(site)
  })

  it('does not stop a new cluster that has grown, even once it has shrunk again', async () => {
    await using site = await grown()
    await site.kill('n2', 'n3')
    await site.wipe('n1')
    await site.start('n1')
    await site.add('n1', 'n4')
    await site.must('n1', 'members', 'remove', 'n4')
    await assertUndisturbed(site)
  })
})
