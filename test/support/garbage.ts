import { setImmediate } from 'node:timers/promises'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'

setFlagsFromString('--expose-gc')
const collectGarbage = runInNewContext('gc') as () => void

/** Collects garbage, and counts the targets that survive. */
export async function countSurvivors(references: readonly WeakRef<object>[]): Promise<number> {
  // A weak reference holds its target until the end of the turn.
  await setImmediate()
  collectGarbage()
  return references.filter((reference) => reference.deref() !== undefined).length
}
