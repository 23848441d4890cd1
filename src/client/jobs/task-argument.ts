import type { Lock } from '../locks/locks.ts'

/**
 * Notices whether a task uses its lock. One that does not cannot learn of a loss, either from the signal or from a
 * fenced write, and so cannot have returned early because of it. `task.length` would miss wrappers and unused parameters.
 */
export class TaskArgument {
  wasUsed = false
  readonly lock: Lock

  constructor(lock: Lock) {
    this.lock = new Proxy(lock, {
      get: (_, name) => {
        // A promise that passes the lock along looks for `then`.
        if (name in lock) this.wasUsed = true
        const value: unknown = Reflect.get(lock, name)
        // A proxy lacks the private fields of its target.
        return typeof value === 'function' && name !== 'constructor' ? (value.bind(lock) as unknown) : value
      },
    })
  }
}
