import assert from 'node:assert/strict'
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { after, describe, it } from 'node:test'
import { addContestant } from '../../bench/etcd/contestants.ts'
import { rotated } from '../../bench/etcd/duel.ts'
import { Scoreboard } from '../../bench/etcd/scoreboard.ts'
import type { Cluster } from '../../bench/clusters/cluster.ts'
import type { NodeProcess } from '../../bench/clusters/node.ts'
import { Target } from '../../bench/etcd/target.ts'

describe('duel contestants', () => {
  const checkout = mkdtempSync(join(tmpdir(), 'balsa contestant-'))
  const quoted = `'${checkout}'`
  const cli = join(checkout, 'dist', 'cli', 'main.js')
  mkdirSync(join(cli, '..'), { recursive: true })
  writeFileSync(cli, '')
  after(() => rmSync(checkout, { recursive: true }))

  it('have a label, variables and flags', () => {
    assert.deepEqual(addContestant(`eager=${quoted} A=b=c --max-lazy=1 EMPTY=`, addContestant(quoted)), [
      { label: basename(checkout), cli, env: {}, nodeFlags: [] },
      { label: 'eager', cli, env: { A: 'b=c', EMPTY: '' }, nodeFlags: ['--max-lazy=1'] },
    ])
  })

  it('are rejected for a duplicate label, a stray argument or a missing build', () => {
    assert.throws(() => addContestant(`etcd=${quoted}`), /"etcd" is taken/)
    assert.throws(() => addContestant(quoted, addContestant(quoted)), /is taken/)
    assert.throws(() => addContestant(`${quoted} fast`), /"fast" is neither/)
    assert.throws(() => addContestant(`${quoted}/dist`), /npm run build/)
  })

  it('take turns going first', () => {
    const orders = [0, 1, 2, 3].map((round) => rotated(['a', 'b', 'c'], round).join(''))
    assert.deepEqual(orders, ['abc', 'bca', 'cab', 'abc'])
  })
})

describe('a duel target', () => {
  it('detects every election and keeps its role', async () => {
    const members = ['a', 'b', 'c'].map((id) => ({ id }) as NodeProcess)
    const state = { term: 1, leader: 0 }
    const system = {
      nodes: members,
      leader: () => Promise.resolve(members[state.leader]!),
      term: () => Promise.resolve(state.term),
    } satisfies Partial<Cluster> as unknown as Cluster
    const targets = [await Target.of('x', 'leader', system), await Target.of('x', 'follower', system)]
    const refresh = (): Promise<string[]> =>
      Promise.all(targets.map(async (target) => `${await target.refresh()} ${target.member.id}`))
    assert.deepEqual(await refresh(), ['false a', 'false b'])
    state.term = 2
    assert.deepEqual(await refresh(), ['true a', 'true b'])
    Object.assign(state, { term: 3, leader: 1 })
    assert.deepEqual(await refresh(), ['true b', 'true a'])
    assert.deepEqual(await refresh(), ['false b', 'false a'])
  })
})

describe('the duel scoreboard', () => {
  it('shows medians, ratios, missing figures and warnings', () => {
    const scores = new Scoreboard(['etcd', 'new'])
    scores.add('put', 'new', 3, 90)
    scores.add('put', 'etcd', 2)
    scores.add('put', 'new', 1)
    scores.add('get', 'etcd', NaN)
    scores.add('get', 'new', 1234)
    scores.warn('etcd: the leader changed')
    assert.deepEqual(scores.toMarkdown().split('\n'), [
      '| median | etcd | new (÷ etcd) |',
      '| ------ | ---: | -----------: |',
      '| put    | 2.00 |  3.00 (1.50) |',
      '| get    |  n/a |        1,234 |',
      '',
      'Warning: etcd: the leader changed.',
    ])
  })
})
