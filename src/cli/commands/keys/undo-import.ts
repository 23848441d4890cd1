import type { Entry } from '../../../client/calls/results.ts'
import type { Operation } from '../../../client/keys/transaction.ts'
import { InvalidArgumentError } from '../../../common/errors.ts'
import { MIB } from '../../../common/units.ts'
import { print } from '../../context.ts'
import { ConflictError, messageOf, UsageError } from '../../failure.ts'
import { callOptions } from '../../global-options.ts'
import { type Item, lineError } from '../../input/import/item.ts'
import { display, jsonKey, jsonPair } from '../../input/values.ts'
import { warn } from '../../mistakes.ts'
import { escapeField } from '../../output/escape.ts'
import { countKeys, nameKeys } from '../../output/key-names.ts'
import type { Call } from '../../with-client.ts'

/** A transaction has up to 10,000 conditions and operations. */
const MAX_PART_KEYS = 5000
/** No cluster accepts a larger request, so it is not worth encoding. */
const MAX_PART_BYTES = 16 * MIB

export interface UndoFlags {
  readonly prefix?: string
  readonly dryRun?: boolean
  readonly skipConflicts?: boolean
}

/** For the error message, if the import fails. */
export interface ImportProgress {
  keys: number
  /** The items in the request that failed. */
  failed?: readonly Item[] | undefined
}

interface Step {
  readonly item: Item
  readonly action: 'create' | 'update' | 'delete' | 'conflict' | 'none'
}

/**
 * Applies the lines of `balsa changes --undo`, and returns a summary. All keys are checked before the first is written.
 * Those that are already as they should be are skipped, so an interrupted import can be repeated.
 */
export async function importUndo(
  items: readonly Item[],
  flags: UndoFlags,
  call: Call,
  progress: ImportProgress,
): Promise<string> {
  if (flags.prefix) throw new UsageError('--prefix does not apply to an undo file, which has the full keys')
  assertDistinct(items)
  const steps = (await inParts(items, (part) => compare(part, call))).flat()
  const itemsWith = (...actions: Step['action'][]): Item[] =>
    steps.filter(({ action }) => actions.includes(action)).map(({ item }) => item)
  const pending = itemsWith('create', 'update', 'delete')
  const conflicts = itemsWith('conflict').map(({ key }) => key)
  if (flags.dryRun) await preview(steps, call)
  if (conflicts.length > 0) {
    const problem = `${countKeys(conflicts.length)} changed again later: ${nameKeys(conflicts)}`
    if (!flags.skipConflicts)
      throw new ConflictError(`${problem}. To undo only the other keys, pass --skip-conflicts`)
    await warn(call.invocation.context, `skipping ${problem}`)
  }
  if (flags.dryRun) return `dry run: ${pending.length} of ${countKeys(items.length)} would change`

  const parts = await inParts(pending, (part) => rehearse(part, call))
  for (const part of parts) await commit(part, call, progress)
  const manner = parts.length > 1 ? ` in ${parts.length} transactions` : ''
  const done = itemsWith('none').length
  return `reverted ${countKeys(pending.length)}${manner}${done > 0 ? `; ${done} needed no change` : ''}`
}

function assertDistinct(items: readonly Item[]): void {
  const lines = new Map<string, number>()
  for (const { key, line } of items) {
    const name = key.toString('latin1')
    const earlier = lines.get(name)
    if (earlier !== undefined)
      throw lineError(line, `duplicate key ${nameKeys([key])}, first defined on line ${earlier}`)
    lines.set(name, line)
  }
}

/** Makes a request that changes nothing for all items, and bisects them until the cluster accepts its size. */
async function inParts<Result>(
  items: readonly Item[],
  request: (part: readonly Item[]) => Promise<Result>,
): Promise<Result[]> {
  if (items.length === 0) return []
  const bytes = items.reduce((sum, { key, value }) => sum + key.length + value.length, 0)
  if (items.length === 1 || (items.length <= MAX_PART_KEYS && bytes <= MAX_PART_BYTES)) {
    try {
      return [await request(items)]
    } catch (error) {
      if (!(error instanceof InvalidArgumentError)) throw error
      if (items.length === 1) throw lineError(items[0]!.line, messageOf(error))
    }
  }
  const half = Math.ceil(items.length / 2)
  return [...(await inParts(items.slice(0, half), request)), ...(await inParts(items.slice(half), request))]
}

async function compare(items: readonly Item[], { client, options }: Call): Promise<Step[]> {
  const keys = items.map(({ key }) => key)
  // A stale read could show the old value, as if there were nothing to undo.
  const entries = await client.getMany(keys, { ...callOptions(options), consistency: 'linearizable' })
  return items.map((item, i) => ({ item, action: actionFor(item, entries[i]) }))
}

function actionFor({ value, undo }: Item, entry: Entry | undefined): Step['action'] {
  const { isDeletion, ifRevision } = undo!
  const hasValue = entry !== undefined && entry.lease === undefined && value.equals(entry.value)
  if (isDeletion ? entry === undefined : hasValue) return 'none'
  if ((entry?.modRevision ?? 0) !== ifRevision) return 'conflict'
  return isDeletion ? 'delete' : entry === undefined ? 'create' : 'update'
}

/** Has the cluster check a transaction's size and permissions, by sending it with conditions that never hold. */
async function rehearse(items: readonly Item[], { client, options }: Call): Promise<readonly Item[]> {
  const never = items.map(({ key }) => ({ key, modRevision: Number.MAX_SAFE_INTEGER }))
  await client.transaction({ if: never, then: items.map(operationOf) }, callOptions(options))
  return items
}

async function commit(
  items: readonly Item[],
  { client, options }: Call,
  progress: ImportProgress,
): Promise<void> {
  const guards = items.map(({ key, undo }) => ({ key, modRevision: undo!.ifRevision }))
  progress.failed = items
  const { succeeded } = await client.transaction(
    { if: guards, then: items.map(operationOf) },
    callOptions(options),
  )
  if (!succeeded) throw new ConflictError('a key changed during the import. Run it again to see which')
  progress.failed = undefined
  progress.keys += items.length
}

function operationOf({ key, value, undo }: Item): Operation {
  return undo!.isDeletion ? { delete: key } : { put: key, value }
}

async function preview(steps: readonly Step[], { options, invocation }: Call): Promise<void> {
  const { stdout } = invocation.context
  for (const { item, action } of steps) {
    if (stdout.destroyed) return
    if (action === 'none') continue
    const { key, value } = item
    const isPut = action === 'create' || action === 'update'
    const fields = isPut ? [key, value] : [key]
    const line = options.json
      ? JSON.stringify({ action, ...(isPut ? jsonPair(key, value) : jsonKey(key, 'utf8')) })
      : [action, ...fields.map((bytes) => escapeField(display(bytes, 'utf8'), stdout))].join('\t')
    await print(stdout, `${line}\n`)
  }
}
