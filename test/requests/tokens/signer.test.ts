import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { it } from 'node:test'
import { Events } from '../../../campaigns/sim/engine/events.ts'
import { outsidePromises } from '../../../campaigns/sim/engine/microtasks.ts'
import { Process } from '../../../campaigns/sim/engine/process.ts'
import { TokenSigner, type TokenSignerDeps } from '../../../src/requests/tokens/signer.ts'

for (const operation of ['read', 'write'])
  it(`a node registers a key within the wait of a login, although the ${operation} of its file hangs`, () =>
    outsidePromises(() => {
      const events = new Events()
      let registered: object | undefined
      const accessControl = { hasPasswords: true, table: {}, tokenKey: () => registered }
      const signer = new TokenSigner({
        clock: new Process('n1', events).clock,
        members: { self: 'n1' },
        file: { read: async () => {}, write: async () => {}, [operation]: () => new Promise(() => {}) },
        channels: { invoke: async () => (registered = { retiredAtMs: 0 }) },
        replica: {
          accessControl,
          randomBytes,
          events: { onError: assert.ifError },
          machine: { accessControl },
          wallClock: {
            bounds: () => ({ state: 'steady', nowMs: 1, earliestMs: 1, latestMs: 1, majorityMs: 1 }),
          },
          status: { leader: 'n2' },
          view: () => ({ leader: 'n2', toReplay: 0 }),
        },
      } as unknown as TokenSignerDeps)
      events.after(0, () => signer.maintain())
      while (events.next(4000));
      assert.ok(registered)
    }))
