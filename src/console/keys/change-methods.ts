import { nextTurn } from '../../common/clock.ts'
import { CompactedError, UnavailableError } from '../../common/errors.ts'
import { rangeOf } from '../../kv/access/permissions.ts'
import type { ChangeCallback, ChangeRead, StateMachine } from '../../kv/types.ts'
import { keyString } from '../../wire/keys/transaction.ts'
import type { ConsoleDeps, Methods } from '../method.ts'
import { parseBytes, parseCount, parseRevision, previewOf } from './fields.ts'
import { readableKeys, TURN_BYTES } from './readable.ts'
import { ConsoleStore, prefixRange } from './store.ts'
import { periodSince, timesOf } from './times.ts'
import { type Bytes, type ChangedKey, PAGE_ROWS } from './types.ts'

/** A call responds after this many turns. The browser requests the rest, so an abandoned search stops on its own. */
const MAX_TURNS = 32

/** Returns the methods that find the changes under a prefix, in this node's history. */
export function keyChangeMethods(deps: ConsoleDeps): Methods<'changePeriod' | 'changedKeys'> {
  const { replica, router, clock } = deps
  const { isAllowed } = readableKeys(deps, new ConsoleStore(router, 'stale'))
  return {
    changePeriod: (request) =>
      periodSince(
        replica.machine,
        request.sinceMs === undefined ? undefined : parseCount(request, 'sinceMs'),
      ),

    async changedKeys(request, caller) {
      const prefix = parseBytes(request, 'prefix')
      const until = parseRevision(request, 'until')
      const { machine } = replica
      const cursor = openCursor(machine, parseRevision(request, 'from', 1), parseCount(request, 'skip'))
      const found = new Map<Bytes, ChangedKey>()
      const collect: ChangeCallback = ({ key, value, revision }, previous) => {
        if (revision > until || !prefix.equals(key.subarray(0, prefix.length))) return 0
        if (!isAllowed(caller, 'read', rangeOf(key))) return 0
        const name = keyString(key)
        const earlier = found.get(name)
        const old = earlier ? undefined : machine.replacedAt(previous)?.value
        const row = earlier ?? { key: name, firstRevision: revision, count: 0, before: old && previewOf(old) }
        found.set(name, {
          ...row,
          lastRevision: revision,
          count: row.count + 1,
          after: value && previewOf(value),
        })
        return found.size === PAGE_ROWS ? Infinity : (old?.length ?? 0)
      }
      for (let turn = 0; turn < MAX_TURNS && cursor.next <= until && found.size < PAGE_ROWS; turn++) {
        cursor.advance(TURN_BYTES, collect, until + 1)
        await nextTurn(clock)
        // The next call continues in the new state, or reports the compaction.
        if (machine !== replica.machine || machine.isUnloaded || cursor.next <= machine.compactedRevision)
          break
      }
      const times = timesOf(
        machine,
        [...found.values()].map(({ lastRevision }) => lastRevision),
      )
      return {
        rows: [...found.values()].map((row) => ({ ...row, time: times[row.lastRevision] })),
        next: cursor.next <= until ? { from: cursor.next, skip: cursor.delivered } : undefined,
        isRestricted: !isAllowed(caller, 'read', prefixRange(prefix)),
      }
    },
  }
}

function openCursor(machine: StateMachine, from: number, skip: number): ChangeRead {
  if (from <= machine.compactedRevision)
    throw new CompactedError(`revision ${from} has been compacted: choose a later time`)
  const cursor = machine.isUnloaded ? undefined : machine.changesFrom(from, skip)
  if (cursor === undefined) throw new UnavailableError('this node is still catching up: try again')
  return cursor
}
