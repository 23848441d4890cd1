import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { ReadOptions } from '../../../src/client/arguments.ts'
import type { ClusterStatus, NodeStatus } from '../../../src/client/status.ts'
import {
  AbortedError,
  InvalidArgumentError,
  OutcomeUnknownError,
  UnavailableError,
} from '../../../src/errors.ts'
import { fakeWorld, type FakeMethods } from '../support/fake-context.ts'

/** Five nodes, of which the first `reachable` respond. */
function status(reachable: number): ClusterStatus {
  const nodes = [1, 2, 3, 4, 5].map(
    (n) => ({ id: `n${n}`, clientAddress: `h${n}:1`, reachable: n <= reachable, health: '' }) as NodeStatus,
  )
  return { leader: null, term: 7, nodes }
}

/** Calls that end only when they are aborted, or after `endAfterMs`. */
function hanging(reachable: number, outcomeUnknown = false, endAfterMs = 1e6): FakeMethods {
  const hang = ({ signal }: ReadOptions = {}): Promise<never> =>
    new Promise((_, reject) => {
      const timer = setTimeout(() => reject(new UnavailableError('n1 knows no leader')), endAfterMs)
      signal?.addEventListener('abort', () => {
        clearTimeout(timer)
        reject(outcomeUnknown ? new OutcomeUnknownError('aborted') : new AbortedError('aborted'))
      })
    })
  return {
    read: (_, options) => hang(options),
    putMany: (_, options) => hang(options),
    status: () => Promise.resolve(status(reachable)),
  }
}

describe('a command that cannot reach a majority', () => {
  it('quickly reports how many nodes are reachable, and honors an explicit timeout', async () => {
    const get = fakeWorld({ methods: hanging(2) })
    const put = fakeWorld({ methods: hanging(0, true) })
    const patient = fakeWorld({ methods: hanging(2, false, 2000) })
    const misled = fakeWorld({
      methods: {
        ...hanging(0),
        status: () => Promise.reject(new InvalidArgumentError('the peer port')),
      },
    })
    const electing = fakeWorld({ methods: hanging(3, false, 2000) })
    const codes = await Promise.all([
      get.run('get', 'k'),
      put.run('put', 'k', 'v', '--json'),
      patient.run('get', 'k', '--timeout', '2s'),
      electing.run('get', 'k'),
      misled.run('get', 'k'),
    ])
    assert.deepEqual(codes, [3, 3, 3, 3, 3])
    assert.match(get.stderr.text, /^balsa: 2 of 5 nodes reachable, 3 required; unreachable: n3 at h3:1, n4/)
    const { error } = JSON.parse(put.stderr.text) as { error: { code: string; message: string } }
    assert.equal(error.code, 'OUTCOME_UNKNOWN')
    assert.match(error.message, /^no node is reachable: n1 at h1:1/)
    assert.match(patient.stderr.text, /^balsa: 2 of 5 nodes reachable.*; still trying\nbalsa: 2 of 5/)
    assert.match(electing.stderr.text, /^balsa: n1 knows no leader/)
    assert.match(misled.stderr.text, /^balsa: the peer port/)
  })
})
