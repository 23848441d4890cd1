import { type HistoryEvent, toOperations } from './events.ts'
import { check, type CheckOptions } from './check.ts'
import { appendModel } from './models/append.ts'
import { kvModel } from './models/kv.ts'
import { registerModel } from './models/register.ts'
import type { CheckResult } from './types.ts'

/** The built-in models. */
export const MODEL_NAMES = Object.freeze(['kv', 'register', 'append'] as const)
export type ModelName = (typeof MODEL_NAMES)[number]

/** The operations that each model supports. */
const OPERATIONS: Readonly<Record<ModelName, readonly string[]>> = Object.freeze({
  kv: ['get', 'put', 'delete', 'cas'],
  register: ['read', 'write', 'cas'],
  append: ['get', 'put', 'append'],
})

/** Returns the first model that supports every operation in a history, or undefined if none does. */
export function modelFor(events: readonly HistoryEvent[]): ModelName | undefined {
  return MODEL_NAMES.find((name) => foreignTo(name, events) === undefined)
}

/** Returns an operation in the history that the model does not support, or undefined if it supports them all. */
export function foreignTo(name: ModelName, events: readonly HistoryEvent[]): string | undefined {
  const invoked = events.flatMap(({ type, op }) => (type === 'invoke' && op !== undefined ? [op] : []))
  return invoked.find((op) => !OPERATIONS[name].includes(op))
}

/**
 * Checks a history against the built-in model with this name.
 * @throws HistoryError if the events are not a valid history
 */
export function checkEvents(
  events: readonly HistoryEvent[],
  name: ModelName,
  options: CheckOptions = {},
): CheckResult {
  // Only the model itself knows the types of its states and operations.
  switch (name) {
    case 'kv':
      return check(toOperations(events), kvModel, options)
    case 'register':
      return check(toOperations(events), registerModel, options)
    case 'append':
      return check(toOperations(events), appendModel, options)
  }
}
