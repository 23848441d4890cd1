import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { CommandResult } from '../../../src/kv/types.ts'
import { EntryKind, LOG_START } from '../../../src/raft/types.ts'
import { Store } from '../../../src/replica/store.ts'
import { hashPassword, type AccessChange } from '../../../src/wire/access/access-control.ts'
import { encodeCommand } from '../../../src/wire/log/command.ts'
import { sealEntries } from '../../../src/wire/log/entry.ts'
import type { ErrorDetail } from '../../../src/wire/errors/error-detail.ts'
import { commandOf, NO_SESSION } from '../../../src/wire/unary/header.ts'
import { DriverFixture, TICK_MS } from '../support/driven.ts'

type Change = Partial<AccessChange>

const password = await hashPassword('secret')
const NO_CHANGE = { action: '', user: '', role: '', password: new Uint8Array(), permission: null }
const LIMITS = { maxKeyBytes: 100, maxValueBytes: 100, maxRequestBytes: 1000 }
const VOTERS = ['n1', 'n2', 'n3']

const ENABLE = { action: 'enable' }
const ROOT = { action: 'addUser', user: 'root' }
const admin = (user: string) => [
  { action: 'addUser', user, password },
  { action: 'grantRole', user, role: 'root' },
]
/** The changes that end a user's login as an administrator. */
const removals = (user: string) => [
  { action: 'deleteUser', user },
  { action: 'revokeRole', user, role: 'root' },
  { action: 'setPassword', user },
]

const commandFor = (change: Change) => commandOf(NO_SESSION, { type: 'rights', ...NO_CHANGE, ...change })

/** Submits changes together, and resolves to their outcomes. */
async function submit(driven: DriverFixture, changes: Change[], user = 'root'): Promise<string[]> {
  const outcomes: string[] = []
  for (const [i, change] of changes.entries()) {
    const done = (result: CommandResult | ErrorDetail): void => {
      if (!('code' in result)) outcomes[i] = 'ok'
      else if (result.message.startsWith('no administrator')) outcomes[i] = 'lockout'
      else outcomes[i] = result.reason ?? result.code
    }
    new Store(driven.driver, LIMITS).write(commandFor(change), { user, succeed: done, fail: done })
  }
  await driven.clock.settle()
  await driven.agree()
  return outcomes
}

async function leaderAfter(changes: Change[], settings = {}): Promise<DriverFixture> {
  const driven = await DriverFixture.leading(VOTERS, settings)
  for (const change of changes) assert.deepEqual(await submit(driven, [change]), ['ok'], change.action)
  return driven
}

describe('a change that could lock out all administrators', () => {
  it('cannot turn on access control until an administrator has a password', async () => {
    const driven = await leaderAfter([{ action: 'addUser', user: 'ann', password }])
    assert.deepEqual(await submit(driven, [ENABLE]), ['NO_ROOT_USER'])
    await submit(driven, [ROOT])
    assert.deepEqual(await submit(driven, [ENABLE]), ['lockout'])
    assert.equal(driven.machine.accessControl.enabled, false)
    await submit(driven, [{ action: 'grantRole', user: 'ann', role: 'root' }])
    assert.deepEqual(await submit(driven, [ENABLE]), ['ok'])
  })

  it('is allowed with force, or if the leader accepts certificates', async () => {
    await leaderAfter([ROOT, { ...ENABLE, force: true }, ENABLE])
    await leaderAfter([ROOT, ENABLE], { tlsCa: 'ca.pem' })
  })

  for (const removal of removals('ann')) {
    it(`cannot ${removal.action} for the last administrator with a password`, async () => {
      const driven = await leaderAfter([ROOT, ...admin('ann'), { action: 'addUser', user: 'web' }, ENABLE])
      assert.deepEqual(await submit(driven, [removal]), ['lockout'])
      assert.deepEqual(await submit(driven, [removal], 'web'), ['PERMISSION_DENIED'])
      assert.deepEqual(await submit(driven, [{ ...removal, force: true }]), ['ok'])
    })

    it(`can ${removal.action} while access control is off, but not together with turning it on`, async () => {
      const first = await leaderAfter([ROOT, ...admin('ann')])
      assert.deepEqual(await submit(first, [removal, ENABLE]), ['ok', 'UNAVAILABLE'])
      assert.deepEqual(await submit(first, [ENABLE]), ['lockout'])
      const second = await leaderAfter([ROOT, ...admin('ann')])
      assert.deepEqual(await submit(second, [ENABLE, removal]), ['ok', 'UNAVAILABLE'])
      assert.deepEqual(await submit(second, [removal]), ['lockout'])
    })

    it(`admits only one of two concurrent removals (${removal.action})`, async () => {
      for (const other of removals('bob')) {
        const driven = await leaderAfter([ROOT, ...admin('ann'), ...admin('bob'), ENABLE])
        assert.deepEqual(await submit(driven, [removal, other]), ['ok', 'UNAVAILABLE'])
        assert.deepEqual(await submit(driven, [other]), ['lockout'])
      }
    })
  }

  it("protects root's own password", async () => {
    const driven = await leaderAfter([{ ...ROOT, password }, ENABLE])
    const outcomes = []
    for (const removal of removals('root')) outcomes.push(...(await submit(driven, [removal])))
    assert.deepEqual(outcomes, ['ROOT_IN_USE', 'ROOT_IN_USE', 'lockout'])
  })

  it('does not delay concurrent changes that are harmless together', async () => {
    const driven = await leaderAfter([{ ...ROOT, password }, ...admin('ann'), ...admin('bob')])
    const changes = [ENABLE, removals('ann')[0]!, removals('bob')[1]!]
    assert.deepEqual(await submit(driven, changes), ['ok', 'ok', 'ok'])
  })

  it("waits until a new leader has applied its predecessor's entries", async () => {
    const driven = await DriverFixture.create(VOTERS)
    const proposals = [ROOT, ...admin('ann'), ENABLE].map((change) => ({
      kind: EntryKind.Command,
      data: encodeCommand(commandFor(change)),
    }))
    const peer = { from: 'n2', to: 'n1' }
    const previous = { prevLogIndex: 0, prevLogTerm: 0, prevChecksum: 0 }
    const entries = sealEntries(LOG_START, 1, proposals)
    await driven.receive({ ...peer, type: 'append', term: 1, ...previous, entries, leaderCommit: 0 })
    while (driven.driver.status.role !== 'leader') {
      await driven.clock.advance(TICK_MS)
      for (const { type, term } of driven.takeSent().filter(({ to }) => to === 'n2'))
        if (type === 'preVote' || type === 'vote') {
          await driven.receive({ ...peer, term, type: `${type}Reply`, granted: true })
          if (type === 'preVote') await driven.receive({ ...peer, term, type: 'voteReply', granted: true })
        }
    }
    const removal = removals('ann')[0]!
    assert.deepEqual(await submit(driven, [removal]), ['UNAVAILABLE'])
    assert.deepEqual(await submit(driven, [removal]), ['lockout'])
  })
})
