import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import * as fc from 'fast-check'
import { FairQueue } from '../../src/common/fair-queue.ts'

type Job = { readonly source: string; readonly ms: number }

function add(queue: FairQueue<Job>, source: string, ms: number, count: number, isUrgent?: boolean): void {
  for (let i = 0; i < count; i++) queue.push(source, { source, ms }, isUrgent)
}

function run(queue: FairQueue<Job>): Job {
  const job = queue.shift()!
  queue.charge(job.ms)
  return job
}

describe('a fair queue', () => {
  it('gives busy sources equal time, whatever their items cost', () => {
    const queue = new FairQueue<Job>()
    add(queue, 'large', 5, 1000)
    add(queue, 'small', 0.125, 10_000)
    const spent: Record<string, number> = { large: 0, small: 0 }
    while (spent.large! < 200) {
      const { source, ms } = run(queue)
      spent[source]! += ms
    }
    assert.ok(Math.abs(spent.large! - spent.small!) <= 6, JSON.stringify(spent))
  })

  it('serves an occasional source before the busy ones, unless it is not urgent', () => {
    const queue = new FairQueue<Job>()
    for (const source of ['a', 'b', 'c']) add(queue, source, 1, 100)
    for (let i = 0; i < 10; i++) run(queue)
    add(queue, 'new', 0.1, 1, false)
    add(queue, 'occasional', 0.1, 1)
    assert.equal(run(queue).source, 'occasional')
    assert.notEqual(run(queue).source, 'new')
  })

  it('remembers the debt of a source that sends one expensive item at a time', () => {
    const queue = new FairQueue<Job>()
    add(queue, 'expensive', 50, 1)
    add(queue, 'cheap', 1, 100)
    assert.equal(run(queue).source, 'expensive')
    run(queue)
    add(queue, 'expensive', 50, 1)
    for (let i = 0; i < 45; i++) assert.equal(run(queue).source, 'cheap')
  })

  it('returns every item once, in order within each source', async () => {
    const steps = fc.array(fc.tuple(fc.nat(4), fc.option(fc.nat(4))), { maxLength: 200 })
    const property = fc.property(steps, (sequence) => {
      const queue = new FairQueue<[source: number, number: number]>()
      const pushed: [number, number][] = []
      const taken: [number, number][] = []
      for (const [number, [source, cost]] of sequence.entries()) {
        queue.push(source, [source, number], number % 3 > 0)
        pushed.push([source, number])
        if (cost === null) continue
        taken.push(queue.shift()!)
        queue.charge(cost)
      }
      assert.equal(queue.size, pushed.length - taken.length)
      const bySource = (items: [number, number][]) => items.toSorted(([a], [b]) => a - b)
      assert.deepEqual(bySource([...taken, ...queue.clear()]), bySource(pushed))
      assert.equal(queue.shift(), undefined)
    })
    await fc.assert(property, { seed: 1, numRuns: 50 })
  })
})
