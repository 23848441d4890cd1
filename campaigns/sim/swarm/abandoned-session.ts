import { sizesFor } from '../../../src/config/memory.ts'
import type { CommandResult } from '../../../src/kv/types.ts'
import type { AccessChange } from '../../../src/wire/access/access-control.ts'
import { NO_BYTES } from '../../../src/wire/encoding/protobuf.ts'
import type { World } from '../world.ts'
import { NOTHING } from './expiry-bound.ts'

const GUEST = 'guest'

/** Longer than any run, so that only the leader can end the session. */
const SESSION_TTL_MS = 3_600_000

/** Enough responses for the small memory limits, but not for those that an operator has raised. */
const MAX_WRITES = 60

/** True if the sessions keep more responses than the leader allows idle ones. */
export function isOverResponseBudget({ leaderNode }: World): boolean {
  const replica = leaderNode?.replica
  const limitBytes = replica?.view().memory?.limitBytes
  return limitBytes !== undefined && replica!.machine.responseBytes > sizesFor(limitBytes).responseBytes / 2
}

/** A user fills a session with responses that it never acknowledges, and is then deleted. Any step may be refused. */
export async function abandonSession(world: World): Promise<void> {
  const change = (action: AccessChange['action']): Promise<unknown> =>
    world.writeAsRoot({
      type: 'rights',
      action,
      user: GUEST,
      role: '',
      password: NO_BYTES,
      permission: null,
      force: true,
    })
  await change('addUser')
  const store = world.leaderNode?.store
  if (store === undefined) return
  const opened = await new Promise<CommandResult | void>((succeed) =>
    store.changeSession(
      { type: 'open', ttlMs: SESSION_TTL_MS },
      { user: GUEST, succeed, fail: () => succeed() },
    ),
  )
  if (!opened) return
  for (let sequence = 1; sequence <= MAX_WRITES; sequence++) {
    const command = { session: opened.session, sequence, firstUnacked: 1, operation: NOTHING }
    store.write(command, { user: GUEST, succeed() {}, fail() {} })
  }
  await world.writeAsRoot(NOTHING)
  await change('deleteUser')
}
