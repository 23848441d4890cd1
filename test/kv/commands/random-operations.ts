import { createHash } from 'node:crypto'
import { toAccessChange } from '../../../src/wire/access/access-control.ts'
import { keyAfter, type KeyRange, WHOLE_RANGE } from '../../../src/wire/keys/range.ts'
import type { Condition, Operation, Put, Step, Transaction } from '../../../src/wire/types.ts'

/** Valid and invalid operations on a few keys. Recorded digests depend on the exact sequence. */
export class RandomOperations {
  readonly #bytes: Buffer
  #position = 0

  constructor(seed: string) {
    this.#bytes = createHash('shake256', { outputLength: 1 << 20 })
      .update(seed)
      .digest()
  }

  next(): Operation {
    return this.#pick<() => Operation>(
      () => ({ type: 'put', ...this.#pair(), previous: this.#flag(), ttlMs: this.#ttlMs() }),
      () => ({ type: 'putMany', puts: this.#list(() => this.#pair()) }),
      () => ({ type: 'delete', key: this.#key(), previous: this.#flag() }),
      () => this.#cas(),
      () => ({ type: 'increment', ...this.#increment() }),
      () => ({ type: 'compact', revision: this.#pick(0, 1, 20, 2 ** 40) }),
      () => ({
        type: 'grantLease',
        lease: this.#pick(0n, 1n, 2n),
        ttlMs: this.#pick(0, 5000, 9000),
      }),
      () => ({ type: 'revokeLease', lease: this.#pick(0n, 1n, 2n) }),
      () => this.#accessChange(),
      () => ({
        type: 'transaction',
        ...this.#transaction(1),
        maxAnswerBytes: this.#pick(100, 4000, 4000, 4000, 9000),
        etcdRules: this.#flag(),
      }),
    )()
  }

  #pick<const T>(...choices: T[]): T {
    return choices[this.#bytes.readUInt8(this.#position++) % choices.length]!
  }

  #flag(): boolean {
    return this.#pick(false, true)
  }

  #rarely(): boolean {
    return this.#flag() && this.#flag() && this.#flag()
  }

  #list<T>(item: () => T): T[] {
    return Array.from({ length: this.#pick(0, 1, 1, 2, 3) }, item)
  }

  #key(): Buffer {
    if (this.#rarely()) return Buffer.from('k'.repeat(this.#pick(0, 8, 9, 16, 17)))
    return Buffer.from(this.#pick('a/', 'b/') + this.#pick('1', '2', '3', '4'))
  }

  #value(): Buffer {
    return Buffer.from(this.#rarely() ? 'v'.repeat(this.#pick(0, 40, 41)) : this.#pick('1', '-3', '25'))
  }

  #ttlMs(): number | undefined {
    return this.#rarely() ? 5000 : undefined
  }

  #pair(): Put {
    return {
      key: this.#key(),
      value: this.#value(),
      lease: this.#pick(undefined, undefined, undefined, 1n, 2n),
    }
  }

  #cas(): Operation {
    const { key, value, lease } = this.#pair()
    const expected = this.#pick<Extract<Operation, { type: 'cas' }>['expected']>(
      { type: 'absent' },
      { type: 'value', value: this.#value() },
      { type: 'modRevision', modRevision: 2 },
    )
    return { type: 'cas', key, expected, newValue: value, lease, previous: this.#flag() }
  }

  #increment(): Omit<Extract<Operation, { type: 'increment' }>, 'type'> {
    return {
      key: this.#key(),
      value: this.#value(),
      ttlMs: this.#ttlMs(),
      increment: this.#pick('int64', 'boundedInt64', 'boundedDouble'),
      min: this.#rarely() ? this.#value() : undefined,
      max: this.#flag() ? this.#value() : undefined,
    }
  }

  #accessChange(): Operation {
    const quota = {
      prefix: Buffer.from('a/'),
      maxBytes: this.#pick(0, 12),
      maxKeys: this.#pick(1, 3),
      mode: 'enforce',
    } as const
    return { type: 'rights', ...toAccessChange({ action: this.#pick('setQuota', 'removeQuota'), quota }) }
  }

  #range(): KeyRange {
    const from = this.#key()
    return { from, to: this.#rarely() ? this.#key() : this.#pick(keyAfter(from), undefined) }
  }

  #transaction(depth: number): Transaction {
    const condition = (): Condition => ({
      ...this.#range(),
      subject: this.#pick('value', 'integer'),
      comparison: this.#pick('equal', 'missingOrNotEqual', 'less'),
      with: this.#value(),
    })
    const steps = (): Step[] => (depth > 2 ? [] : this.#list(() => this.#step(depth)))
    return { conditions: this.#list(condition), then: steps(), otherwise: steps() }
  }

  #step(depth: number): Step {
    return this.#pick<() => Step>(
      () => ({ type: 'put', ...this.#pair(), previous: this.#flag(), keepsValue: this.#rarely() }),
      () => ({ type: 'put', ...this.#increment(), previous: false }),
      () => ({ type: 'delete', ...this.#range(), previous: this.#flag() }),
      () => ({
        type: 'range',
        ...WHOLE_RANGE,
        ...this.#range(),
        limit: this.#pick(0, 2),
        revision: this.#rarely() ? 30 : 0,
      }),
      () => ({ type: 'transaction', ...this.#transaction(depth + 1) }),
    )()
  }
}
