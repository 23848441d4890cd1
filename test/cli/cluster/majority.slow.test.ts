import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { ReadOptions } from '../../../src/client/calls/arguments.ts'
import type { EndedCall } from '../../../src/client/monitoring/hooks.ts'
import type { ClusterStatus, NodeStatus } from '../../../src/client/admin/status.ts'
import {
  AbortedError,
  InvalidArgumentError,
  OutcomeUnknownError,
  UnavailableError,
} from '../../../src/common/errors.ts'
import { entry, fakeWorld, type FakeMethods } from '../support/fake-context.ts'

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

describe('a command whose first lookups are slow', () => {
  /** No node responds to the first three requests for the status. Then all do, and so does a read. */
  function resolving(): FakeMethods {
    const failure = new UnavailableError('the DNS lookup is slow', { diagnosis: 'LOOKUP_PENDING' })
    const pending = { ...status(0), nodes: status(0).nodes.map((node) => ({ ...node, failure })) }
    let requests = 0
    let resolved = (): void => {}
    return {
      read: (_, options) =>
        new Promise((resolve, reject) => {
          options?.signal?.addEventListener('abort', () => reject(new AbortedError('aborted')))
          resolved = () => resolve({ revision: 1, entries: [entry('k', 'v')] })
        }),
      status() {
        if (++requests <= 3) return Promise.resolve(pending)
        resolved()
        return Promise.resolve({ ...status(5), leader: 'n1' })
      },
    }
  }

  it('waits for them', async () => {
    const world = fakeWorld({ methods: resolving() })
    assert.deepEqual([await world.run('get', 'k'), world.stderr.text, world.waitsForLookups], [0, '', true])
  })

  it('repeats a request for the status, and keeps an explicit timeout', async () => {
    const world = fakeWorld({ methods: resolving() })
    assert.equal(await world.run('status', '--json', '--timeout', '40s'), 0, world.stderr.text)
    assert.equal(world.waitsForLookups, false)
  })
})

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

  it('counts only voters', async () => {
    const errorWith = async (reported: ClusterStatus): Promise<string> => {
      const world = fakeWorld({ methods: { ...hanging(0, false, 3000), status: async () => reported } })
      await world.run('get', 'k')
      return world.stderr.text
    }
    const [learnersDown, votersDown] = await Promise.all([
      errorWith({ ...status(2), learners: ['n4', 'n5'] }),
      errorWith({ ...status(3), learners: ['n1', 'n2'] }),
    ])
    assert.match(learnersDown, /^balsa: n1 knows no leader/)
    assert.match(votersDown, /^balsa: 1 of 3 voters reachable, 2 required/)
  })

  it('keeps trying once it has made progress', async () => {
    const read: FakeMethods['read'] = (key, options) => {
      world.hooks?.onEnd?.({ name: 'get', outcome: 'OK' } as EndedCall)
      return hanging(2, false, 3000).read!(key, options)
    }
    const world = fakeWorld({ methods: { ...hanging(2), read } })
    await world.run('get', 'k')
    assert.match(world.stderr.text, /^balsa: 2 of 5 nodes reachable.*; still trying/)
  })
})
