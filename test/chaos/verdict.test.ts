import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { judge, type Evidence, type FinalNode } from '../../src/tools/chaos/index.ts'
import { HistoryRecorder, type HistoryEvent } from '../../src/tools/check/index.ts'

/** Two writes and a read, one after the other. */
function history(read: string): readonly HistoryEvent[] {
  let now = 0
  const recorder = new HistoryRecorder({ now: () => now++ })
  for (const [index, value] of ['1', '2'].entries()) {
    recorder.invoke('a', { op: 'put', key: 'x', value })
    recorder.ok('a', { revision: index + 1 })
  }
  recorder.invoke('b', { op: 'get', key: 'x' })
  recorder.ok('b', { entry: { value: read } })
  return recorder.events
}

const replica = (id: string, lastApplied: number, stateHash: string): FinalNode => ({
  id,
  lastApplied,
  stateHash,
})

/** A run with no violations. */
const GOOD: Evidence = {
  history: history('2'),
  unique: { acknowledged: ['u/1', 'u/2'], unknown: ['u/3'], failed: ['u/4'] },
  versions: new Map([
    ['u/1', 1],
    ['u/2', 1],
    ['u/3', 1],
  ]),
  leaders: new Map([
    [1, new Set(['n1'])],
    [2, new Set(['n2'])],
  ]),
  replicas: [replica('n1', 9, 'aa'), replica('n2', 9, 'aa'), replica('n3', 8, 'bb')],
}

function kindsOf(change: Partial<Evidence>): string[] {
  return judge({ ...GOOD, ...change }).problems.map(({ kind }) => kind)
}

const versions = (changes: Readonly<Record<string, number | undefined>>) => {
  const changed = new Map(GOOD.versions)
  for (const [key, version] of Object.entries(changes)) {
    if (version === undefined) changed.delete(key)
    else changed.set(key, version)
  }
  return { versions: changed }
}

describe('the verdict', () => {
  it('accepts a good run, however the unknown outcomes turned out', () => {
    assert.deepEqual(kindsOf({}), [])
    assert.deepEqual(kindsOf(versions({ 'u/3': undefined })), [])
    assert.equal(judge(GOOD).check?.verdict, 'linearizable')
  })

  it('catches a stale read', () => {
    const { problems } = judge({ ...GOOD, history: history('1') })
    assert.deepEqual(
      problems.map(({ kind }) => kind),
      ['not-linearizable'],
    )
  })

  it('catches a lost acknowledged write', () => {
    assert.deepEqual(kindsOf(versions({ 'u/2': undefined })), ['lost'])
  })

  it('catches a write that was applied twice, acknowledged or not', () => {
    assert.deepEqual(kindsOf(versions({ 'u/1': 2 })), ['applied-twice'])
    assert.deepEqual(kindsOf(versions({ 'u/3': 2 })), ['applied-twice'])
  })

  it('catches a write that definitely failed but was applied', () => {
    assert.deepEqual(kindsOf(versions({ 'u/4': 1 })), ['undead'])
  })

  it('catches two leaders in one term', () => {
    const leaders = new Map([[2, new Set(['n3', 'n1'])]])
    const { problems } = judge({ ...GOOD, leaders })
    assert.deepEqual(problems, [{ kind: 'two-leaders', text: 'term 2 had multiple leaders: n1 and n3' }])
  })

  it('catches replicas that differ after the same entry, and no others', () => {
    assert.deepEqual(kindsOf({ replicas: [replica('n1', 9, 'aa'), replica('n2', 9, 'ab')] }), [
      'replicas-differ',
    ])
    assert.deepEqual(kindsOf({ replicas: [replica('n1', 9, 'aa'), replica('n2', 8, 'ab')] }), [])
  })

  it('does not pass an undecided history', () => {
    const { problems } = judge(GOOD, { maxSteps: 1 })
    assert.deepEqual(
      problems.map(({ kind }) => kind),
      ['undecided'],
    )
  })

  it('does not pass a malformed history', () => {
    const ok = { process: 'a', type: 'ok' } as const
    assert.deepEqual(kindsOf({ history: [ok] }), ['undecided'])
  })
})
