import type { Writable } from 'node:stream'
import type { Command } from 'commander'
import { write, type Invocation, type CliClient } from '../context.ts'
import { TextArgument } from '../command-line.ts'
import { escapeField } from '../escape.ts'
import { ExitCode, UnfinishedError, AlreadyExistsError, UsageError } from '../failure.ts'
import { callOptions } from '../global-options.ts'
import { printMiss, printResult, withClient, type Call } from '../with-client.ts'
import { showProgress } from '../progress.ts'
import { interruptible } from '../signals.ts'
import { addNotationOptions, decode, display, type NotationFlags, notationOf } from '../values.ts'
import { DEFAULT_LIMITS, type ReadOptions } from '../../client/arguments.ts'
import type { Entry } from '../../client/results.ts'
import { keyRange } from '../../client/scan.ts'
import type { If, Operation } from '../../client/transaction.ts'
import { TimeoutError } from '../../errors.ts'

interface CopyFlags extends NotationFlags {
  readonly overwrite?: boolean
}

/** The words of a command. */
interface Words {
  readonly doing: 'copying' | 'moving'
  readonly done: 'copied' | 'moved'
}

/** All parts so far. */
interface Tally {
  keys: number
  bytes: number
  parts: number
  /** Of the last part. */
  revision: number
}

const NOTHING: Readonly<Tally> = Object.freeze({ keys: 0, bytes: 0, parts: 0, revision: 0 })

const RULES = `
FROM and TO are prefixes: \`jobs/ old/\` maps jobs/1 to old/1, and \`jobs old\` also maps jobs-1 to old-1.

If a destination key exists with a different value, nothing is written unless you pass --overwrite.
Up to 2,500 keys or about 2 MB are written atomically. Larger ranges are written in atomic batches.
After Ctrl-C or an error, run the command again to finish.`

/** `balsa copy FROM TO`: writes all keys with a prefix again, under names with another prefix. */
export function addCopy(program: Command, invocation: Invocation): void {
  const command = program
    .command('copy')
    .description('copy all keys under one prefix to another')
    .addHelpText('after', `${RULES}\nThe copy is a consistent snapshot, regardless of concurrent writes.`)
  addRelocation(command, invocation, { doing: 'copying', done: 'copied' })
}

/** `balsa move FROM TO`: gives all keys with a prefix names with another prefix. */
export function addMove(program: Command, invocation: Invocation): void {
  const command = program
    .command('move')
    .description('move all keys under one prefix to another')
    .addHelpText(
      'after',
      `${RULES}\nIf a key is modified during the move, its new value is moved.\n` + 'Keys created during the move stay in place, and the command reports how many there are.',
    )
  addRelocation(command, invocation, { doing: 'moving', done: 'moved' })
}

function addRelocation(command: Command, invocation: Invocation, words: Words): void {
  command
    .addArgument(new TextArgument('<from>', 'source prefix, such as jobs/'))
    .argument('<to>', 'destination prefix')
    .option('--overwrite', 'overwrite existing destination keys')
  addNotationOptions(command).action(async (from: string, to: string, flags: CopyFlags) => {
    const notation = notationOf(flags)
    const show = (key: Uint8Array) => escapeField(display(key, notation), invocation.context.stderr)
    const renaming = new Renaming(decode(from, notation), decode(to, notation), show)
    const written: Tally = { ...NOTHING }
    try {
      await withClient(command, invocation, (call) =>
        interruptible(invocation.context.signals, async (stop) => {
          const relocation = new Relocation(call.client, renaming, {
            isMove: words.done === 'moved',
            overwrite: flags.overwrite ?? false,
            stop,
            timeoutMs: call.options.timeoutMs,
            // A stale read would not see what made a transaction fail.
            calls: { ...callOptions(call.options), consistency: 'linearizable' },
          })
          await relocate(relocation, call, words, written)
          return await report(call, renaming, words, written)
        }),
      )
    } catch (error) {
      throw written.keys === 0
        ? error
        : new UnfinishedError(`${keysOf(written.keys)} were ${words.done}`, error)
    }
  })
}

/** Checks everything, then writes it. `written` is up to date also if this fails. */
async function relocate(relocation: Relocation, call: Call, { doing }: Words, written: Tally): Promise<void> {
  const { stderr } = call.invocation.context
  const found: Tally = { ...NOTHING }
  await addUp(relocation.check(), found, stderr, 'checking')
  written.revision = found.revision
  if (found.keys === 0) return
  if (found.parts > 1 && !call.options.json)
    await write(stderr, `${doing} ${keysOf(found.keys)} in batches: they do not fit in one transaction\n`)
  await addUp(relocation.write(found.revision, found.parts === 1), written, stderr, doing, found.bytes)
}

async function addUp(
  parts: AsyncIterable<PartDone>,
  tally: Tally,
  stderr: Writable,
  what: string,
  totalBytes = 0,
): Promise<void> {
  using progress = showProgress(stderr, what, totalBytes)
  for await (const { keys, bytes, revision } of parts) {
    tally.keys += keys
    tally.bytes += bytes
    tally.parts++
    tally.revision = revision
    progress.at(tally.bytes, tally.keys)
  }
}

/** Prints the result and returns the exit code. */
async function report(
  call: Call,
  renaming: Renaming,
  { done }: Words,
  { keys, parts, revision }: Tally,
): Promise<number> {
  const prefix = renaming.from
  const left = done === 'moved' ? await call.client.count({ prefix }, callOptions(call.options)) : undefined
  const words = `${done} ${keys}${parts > 1 ? ` in ${parts} batches` : ''} (revision ${revision})`
  await printResult(call, { [done]: keys, parts, revision, left }, words)
  if (left)
    await printMiss(
      call,
      `not moved: ${keysOf(left)} created under ${renaming.show(prefix)} during the move`,
    )
  if (keys > 0) return ExitCode.Ok
  await printMiss(call, `no keys with the prefix ${renaming.show(prefix)}`)
  return ExitCode.NotFound
}

function keysOf(count: number): string {
  return `${count.toLocaleString('en')} ${count === 1 ? 'key' : 'keys'}`
}

/** The most keys of a part. Each takes four of the 10,000 conditions and operations that a request may have. */
const MOST_KEYS = 2500

/** The most bytes of a part. A request may have 4 MiB, unless the nodes are set to less. */
const MOST_BYTES = 2 * 1024 * 1024

/** The most bytes that an entry takes in a request beside its names and its value. */
const ENTRY_OVERHEAD = 160

/** Neighbouring entries that fit into one transaction, as they were at one revision. */
interface Part {
  readonly revision: number
  readonly entries: readonly Entry[]
  /** Of all keys and values. */
  readonly bytes: number
  /** The first key after it that begins with FROM, too; undefined if there is none. */
  readonly next: Uint8Array | undefined
}

/** An entry with its new name. */
interface Renamed {
  readonly entry: Entry
  readonly name: Uint8Array
  /** The last change of the key that has this name and this value already; 0 if there is none. */
  readonly existsSince: number
}

/** A part that was checked or written. */
interface PartDone {
  readonly keys: number
  readonly bytes: number
  /** The revision that was read or, if it was written, the one of its transaction. */
  readonly revision: number
}

interface RelocationOptions {
  /** Delete each key in the transaction that writes it under its new name. */
  readonly isMove: boolean
  /** Replace keys that have the new names. */
  readonly overwrite: boolean
  /** Stops the work between two parts. */
  readonly stop: AbortSignal
  /** The time limit for writing one part that others keep changing. */
  readonly timeoutMs: number
  readonly calls: ReadOptions
}

/**
 * Copies or moves all keys with a prefix, part by part. Each part is one transaction. Its conditions say that none of
 * its keys has changed since it was read, so no write of others is lost, and a stop leaves only whole parts.
 */
class Relocation {
  readonly #client: CliClient
  readonly #renaming: Renaming
  readonly #options: RelocationOptions
  /** Greater than all keys that begin with FROM; undefined if no key can be. */
  readonly #end: Uint8Array | undefined

  constructor(client: CliClient, renaming: Renaming, options: RelocationOptions) {
    this.#client = client
    this.#renaming = renaming
    this.#options = options
    this.#end = keyRange({ prefix: renaming.from }, DEFAULT_LIMITS).to
  }

  /**
   * Reads everything as it is at one revision, and writes nothing. Yields each part.
   * @throws AlreadyExistsError or UsageError if a key cannot get its new name
   */
  async *check(): AsyncGenerator<PartDone> {
    let revision: number | undefined
    let start: Uint8Array | undefined = this.#renaming.from
    while (start !== undefined) {
      const part: Part = await this.#read(start, MOST_KEYS, revision)
      await this.#rename(part)
      yield { keys: part.entries.length, bytes: part.bytes, revision: part.revision }
      revision = part.revision
      start = part.next
    }
  }

  /**
   * Writes everything that was checked under its new name, and yields each part. A copy has the old values. A move
   * takes the present ones, and leaves keys that others have created since.
   *
   * @param checked the revision that was checked
   * @param atOnce everything fitted into one part, which must stay whole
   */
  async *write(checked: number, atOnce: boolean): AsyncGenerator<PartDone> {
    const { isMove, timeoutMs } = this.#options
    let mostKeys = MOST_KEYS
    let deadline = performance.now() + timeoutMs
    let start: Uint8Array | undefined = this.#renaming.from
    while (start !== undefined) {
      const part: Part = await this.#read(start, mostKeys, isMove ? undefined : checked, checked)
      if (part.entries.length > 0) {
        const revision = await this.#writePart(part)
        if (revision === undefined) {
          if (performance.now() > deadline) throw this.#tooBusy(part)
          // Less is changed between reading and writing if there is less to read and write.
          if (!atOnce) mostKeys = Math.ceil(part.entries.length / 2)
          continue
        }
        yield { keys: part.entries.length, bytes: part.bytes, revision }
      }
      start = part.next
      mostKeys = Math.min(2 * mostKeys, MOST_KEYS)
      deadline = performance.now() + timeoutMs
    }
  }

  /**
   * Reads as much from `start` on as fits into one transaction.
   *
   * @param revision the one to read; undefined: the latest
   * @param createdUntil leaves out keys that were created after this revision
   */
  async #read(
    start: Uint8Array,
    mostKeys: number,
    revision: number | undefined,
    createdUntil = Infinity,
  ): Promise<Part> {
    const { calls, stop } = this.#options
    stop.throwIfAborted()
    const limit = mostKeys + 1
    const range = { from: start, to: this.#end }
    const scan = this.#client.scan(range, { ...calls, revision, limit, pageSize: limit })
    const entries: Entry[] = []
    let next: Uint8Array | undefined
    let keys = 0
    let bytes = 0
    let room = MOST_BYTES
    for await (const entry of scan) {
      const { key, value, createRevision } = entry
      // The old and the new name stand in the request up to seven times.
      room -= value.length + 7 * (key.length + this.#renaming.to.length) + ENTRY_OVERHEAD
      if (keys === mostKeys || (room < 0 && keys > 0)) {
        next = key
        break
      }
      keys++
      bytes += key.length + value.length
      if (createRevision <= createdUntil) entries.push(entry)
    }
    return { revision: scan.revision!, entries, bytes, next }
  }

  /**
   * Finds the new names, and which of them exist already with the same value: a copy that was stopped can be repeated.
   * @throws AlreadyExistsError if one has another value and must not be replaced
   */
  async #rename({ entries }: Part): Promise<Renamed[]> {
    const renaming = this.#renaming
    const renamed = entries.map((entry) => ({ entry, name: renaming.newName(entry.key), existsSince: 0 }))
    const [first, last] = [renamed[0]?.name, renamed.at(-1)?.name]
    if (this.#options.overwrite || first === undefined || last === undefined) return renamed
    const byName = new Map(renamed.map((each) => [textOf(each.name), each]))
    // The new names are in the same order as the old ones.
    for (const range of [{ from: first, to: last }, { key: last }]) {
      for await (const { key, value, modRevision } of this.#client.scan(range, this.#options.calls)) {
        const own = byName.get(textOf(key))
        if (own === undefined) continue
        if (Buffer.compare(value, own.entry.value) !== 0) throw this.#exists(own)
        own.existsSince = modRevision
      }
    }
    return renamed
  }

  /** Returns the revision of the transaction; undefined if something has changed since it was read. */
  async #writePart(part: Part): Promise<number | undefined> {
    const { isMove, overwrite, calls } = this.#options
    const renamed = await this.#rename(part)
    const conditions: If[] = []
    const operations: Operation[] = []
    for (const { entry, name, existsSince } of renamed) {
      if (isMove) {
        conditions.push({ key: entry.key, modRevision: entry.modRevision })
        operations.push({ delete: entry.key })
      }
      if (!overwrite) conditions.push({ key: name, modRevision: existsSince })
      if (existsSince === 0) operations.push({ put: name, value: entry.value })
    }
    const { succeeded, revision } = await this.#client.transaction(
      { if: conditions, then: operations },
      calls,
    )
    return succeeded ? revision : undefined
  }

  #exists({ entry, name }: Renamed): AlreadyExistsError {
    const [old, taken] = [this.#renaming.show(entry.key), this.#renaming.show(name)]
    return new AlreadyExistsError(
      `${taken} already exists with a different value than ${old}; use --overwrite to replace it`,
    )
  }

  #tooBusy({ entries }: Part): TimeoutError {
    const first = this.#renaming.show(entries[0]!.key)
    return new TimeoutError(`the keys starting at ${first} are being modified faster than they can be moved`)
  }
}

/** Equal for equal bytes. */
function textOf(key: Uint8Array): string {
  return Buffer.from(key.buffer, key.byteOffset, key.length).toString('latin1')
}

/** Gives keys that begin with one prefix a name that begins with another. */
class Renaming {
  readonly from: Uint8Array
  readonly to: Uint8Array
  /** Writes a key for a message. */
  readonly show: (key: Uint8Array) => string

  /** @throws UsageError if a new name would be renamed again, or if a prefix is empty */
  constructor(from: Uint8Array, to: Uint8Array, show: (key: Uint8Array) => string) {
    this.from = from
    this.to = to
    this.show = show
    // Such as `balsa move "$A" "$B"` in a script where one of them is not set.
    if (from.length === 0 || to.length === 0) throw new UsageError('FROM and TO must not be empty')
    if (Buffer.compare(from, to) === 0) throw new UsageError('FROM and TO are the same')
    if (startsWith(to, from))
      throw new UsageError(
        `TO must not start with FROM, or every new key would be under ${this.show(from)} too: use an intermediate prefix`,
      )
  }

  /**
   * The new name of a key that begins with `from`.
   * @throws UsageError if it is too long, or begins with `from` again: a second run would rename it once more
   */
  newName(key: Uint8Array): Uint8Array {
    const name = Buffer.concat([this.to, key.subarray(this.from.length)])
    const { maxKeyBytes } = DEFAULT_LIMITS
    if (name.length > maxKeyBytes)
      throw new UsageError(
        `the destination key for ${this.show(key)} would be ${name.length} bytes long; the maximum is ${maxKeyBytes}`,
      )
    if (startsWith(name, this.from))
      throw new UsageError(
        `the destination key for ${this.show(key)} would still start with ${this.show(this.from)}: use an intermediate prefix`,
      )
    return name
  }
}

function startsWith(key: Uint8Array, prefix: Uint8Array): boolean {
  return Buffer.compare(key.subarray(0, prefix.length), prefix) === 0
}
