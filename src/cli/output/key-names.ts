import type { CliContext } from '../context.ts'
import { display } from '../input/values.ts'
import { warn } from '../mistakes.ts'

const MAX_NAMED_KEYS = 5

export function countKeys(count: number): string {
  return `${count} ${count === 1 ? 'key' : 'keys'}`
}

/** Quotes the first few keys for a message. */
export function nameKeys(keys: readonly Uint8Array[], count = keys.length): string {
  const names = keys.slice(0, MAX_NAMED_KEYS).map((key) => JSON.stringify(display(key, 'utf8')))
  return names.join(', ') + (count > names.length ? ` and ${count - names.length} more` : '')
}

/** Collects any number of keys for one warning, and holds only those that it names. */
export class KeyWarning {
  readonly #message: (keys: string) => string
  readonly #named: Uint8Array[] = []
  #count = 0

  constructor(message: (keys: string) => string) {
    this.#message = message
  }

  add(key: Uint8Array): void {
    if (this.#count++ < MAX_NAMED_KEYS) this.#named.push(key)
  }

  /** Prints nothing if no key was added. */
  async print(context: CliContext): Promise<void> {
    if (this.#count === 0) return
    await warn(context, this.#message(`${countKeys(this.#count)} (${nameKeys(this.#named, this.#count)})`))
  }
}
