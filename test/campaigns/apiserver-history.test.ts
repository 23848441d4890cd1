import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { History } from '../../campaigns/compat/apiserver/history.ts'

function after(...statuses: number[]): History {
  const history = new History()
  for (const status of statuses) history.wrote('a', status, 100)
  return history
}

describe("the history of kube-apiserver's clients", () => {
  for (const [name, statuses, found, anomalies] of [
    ['accepts a deleted object', [201, 200, 200], undefined, 0],
    ['accepts a failed update that took effect', [201, 500], 'MODIFIED', 0],
    ['accepts a failed update that had no effect', [201, 500], 'ADDED', 0],
    ['finds a lost create', [201, 500], undefined, 1],
    ['finds a lost update', [201, 200, 500], 'ADDED', 1],
    ['finds a lost delete', [201, 200, 200], 'MODIFIED', 1],
    ['finds a repeated create', [409], 'ADDED', 1],
    ['finds a repeated delete', [201, 200, 404], undefined, 1],
  ] as const) {
    it(name, () => {
      const history = after(...statuses)
      history.listed(new Map(found && [['a', found]]))
      assert.equal(history.anomalies.size, anomalies)
    })
  }

  it('finds a repeated event', () => {
    const history = after(201)
    history.watched('a', 'ADDED', 110)
    assert.equal(history.anomalies.size, 0)
    history.watched('a', 'ADDED', 120)
    assert.equal(history.anomalies.size, 1)
  })

  it('awaits an event for each successful write', () => {
    const history = after(201, 200, 500)
    history.watched('a', 'ADDED', 90)
    assert.deepEqual(history.deliveries(400), { missingEvents: 1, maxEventDelayMs: 300 })
    history.watched('a', 'MODIFIED', 500)
    assert.deepEqual(history.deliveries(900), { missingEvents: 0, maxEventDelayMs: 400 })
  })
})
