import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { until } from '../support/until.ts'
import { Site } from './support/site.ts'

const FOUNDERS = ['n1', 'n2', 'n3']

async function founded(): Promise<Site> {
  const site = await Site.create()
  for (const id of FOUNDERS) await site.start(id, { peers: site.peers(...FOUNDERS) })
  await site.must('n1', 'put', 'color', 'blue')
  return site
}

describe('a founder', { concurrency: 2 }, () => {
  it('is replaced with its old settings while a later member leads', async () => {
    await using site = await founded()
    await site.add('n1', 'n4')
    await site.must('n1', 'transfer-leader', 'n4')
    await site.wipe('n1')
    await site.start('n1', { peers: site.peers(...FOUNDERS) })
    await until(
      'the replacement',
      async () => (await site.at('n4', 'members', 'replace', 'n1')).exitCode === 0,
    )
    await site.ready('n1')
    assert.equal(await site.stored('n1', 'color'), 'blue')
  })

  it('returns although all members that it knows were removed while it was down', async () => {
    await using site = await founded()
    await site.kill('n1')
    await site.add('n2', 'n4', 'n5')
    for (const id of ['n2', 'n3']) await site.must('n4', 'members', 'remove', id)
    await site.kill('n2', 'n3')
    await site.must('n4', 'put', 'color', 'red')
    await site.start('n1', { peers: site.peers(...FOUNDERS) })
    await site.ready('n1')
    assert.equal(await site.stored('n1', 'color'), 'red')
  })

  it('refuses a --peers with a stranger, or without a founder that is still a member', async () => {
    await using site = await founded()
    await site.kill('n1')
    const longer = site.start('n1', { peers: site.peers(...FOUNDERS, 'n4') })
    await assert.rejects(longer, { exitCode: 7, message: /also lists n4\. .* --join/ })
    await assert.rejects(site.start('n1'), { exitCode: 7, message: /lacks n2, n3\./ })
    await site.start('n1', { peers: site.peers('n3', 'n2', 'n1') })
    await site.ready('n1')
  })

  it('accepts a --peers with the current members, also after they have changed again', async () => {
    await using site = await founded()
    const peers = site.peers('n1', 'n2', 'n4')
    await site.add('n1', 'n4')
    for (const removed of ['n3', 'n4']) {
      await site.must('n1', 'members', 'remove', removed)
      await site.must('n1', 'put', 'removed', removed)
      assert.equal(await site.stored('n1', 'removed'), removed)
      await site.kill('n1', removed)
      await site.start('n1', { peers })
      await site.ready('n1')
    }
  })
})
