import type { ChangeRead, StateMachine } from '../kv/types.ts'
import { isSingleKey, type KeyRange, prefixEnd } from '../wire/range.ts'
import type { WatchRequest } from '../wire/watch.ts'
import { News, type NewsForm, progress, readEvents } from './events.ts'

/** The way to a watcher. */
export interface WatchSink<Message = Uint8Array> {
  /** The user who watches, as far as this node knows. See `Reply`. */
  readonly user: string | undefined
  /** True if the client has left much unread. Then nothing more is sent for a while. */
  readonly congested: boolean
  send(message: Message): void
  /** Ends the watch, after all messages that were sent. */
  end(): void
}

export interface LiveWatcher {
  /** The same for all that want the same. */
  readonly name: string
  readonly request: WatchRequest
  readonly form: NewsForm<unknown>
  readonly sink: WatchSink<unknown>
}

/** Watchers that want the same. */
interface Group<Watcher> {
  readonly range: KeyRange
  readonly previous: boolean
  readonly watchers: Set<Watcher>
  readonly form: NewsForm<unknown>
  readonly news: News<unknown>
  /** There was no news since the last round of progress. */
  isQuiet: boolean
}

/** The place of a watch in the changes: the revision of the next one, and how many of the same revision were sent already. */
export interface WatchPlace {
  readonly next: number
  readonly shown: number
}

/** One part of a pass reads about this many bytes. More than that is new only after a large deletion. */
const PART_BYTES = 4 * 1024 * 1024

/** The watchers that have everything up to now. One pass over the new changes serves all of them. */
export class LiveWatchers<Watcher extends LiveWatcher> {
  readonly #groups = new Map<string, Group<Watcher>>()
  readonly #interests = new Interests<Group<Watcher>>()
  /** Undefined if there are no watchers. */
  #cursor: ChangeRead | undefined
  /** These were sent changes of a revision that the next part goes on with. They must be told when that is whole. */
  #unfinished = new Set<Group<Watcher>>()

  /** True if everything that the state machine has applied was sent. */
  isThrough(machine: StateMachine): boolean {
    return this.#cursor === undefined || this.#cursor.next > machine.revision
  }

  /** The revision of which they are sent the next changes. Infinity if there are no watchers. */
  get next(): number {
    return this.#cursor?.next ?? Infinity
  }

  /** Adds a watcher that has everything that the state machine has applied. So must have all the others: see `isThrough`. */
  join(watcher: Watcher, machine: StateMachine): void {
    const { name, request, form } = watcher
    const { from, to, previous } = request
    let group = this.#groups.get(name)
    if (group === undefined) {
      const news = new News(form)
      group = { range: { from, to }, previous, watchers: new Set(), form, news, isQuiet: false }
      this.#groups.set(name, group)
      this.#interests.add(group)
    }
    group.watchers.add(watcher)
    this.#cursor ??= machine.changesFrom(machine.revision + 1)
  }

  leave(watcher: Watcher): void {
    const { name } = watcher
    const group = this.#groups.get(name)!
    group.watchers.delete(watcher)
    if (group.watchers.size > 0) return
    this.#groups.delete(name)
    this.#interests.remove(group)
    this.#unfinished.delete(group)
    if (this.#groups.size === 0) this.#cursor = undefined
  }

  /**
   * Sends what was applied since the last call, or the next part of it. Throws DamagedDataError.
   *
   * @param stalled is called instead for a watcher whose client does not read, with the place of the first change that it lacks
   */
  pass(machine: StateMachine, stalled: (watcher: Watcher, from: WatchPlace) => void): void {
    if (this.#cursor === undefined || this.#cursor.next > machine.revision) return
    const { next, shown } = this.#cursor
    const touched = new Set<Group<Watcher>>()
    readEvents(machine, this.#cursor, PART_BYTES, (event, previous) => {
      this.#interests.find(event.entry.key, (group) => {
        group.news.add(group.previous ? { ...event, previous: previous() } : event)
        touched.add(group)
      })
    })
    if (this.#cursor.next > next) {
      for (const group of this.#unfinished) touched.add(group)
      this.#unfinished.clear()
    }
    if (this.#cursor.shown > 0) for (const group of touched) this.#unfinished.add(group)
    const upTo = this.#cursor.next - 1
    for (const group of touched) {
      group.isQuiet = false
      const messages = group.news.take(upTo)
      for (const watcher of group.watchers) {
        if (watcher.sink.congested) stalled(watcher, { next, shown })
        else for (const message of messages) watcher.sink.send(message)
      }
    }
  }

  /** Says how far everything was sent to all watchers that had no news since the last call. */
  tellQuiet(): void {
    if (this.#cursor === undefined) return
    const messageIn = progress(this.#cursor.next - 1)
    for (const group of this.#groups.values()) {
      if (group.isQuiet) {
        const message = messageIn(group.form)
        for (const { sink } of group.watchers) if (!sink.congested) sink.send(message)
      }
      group.isQuiet = true
    }
  }

  /** Removes all watchers. Returns them with the place of the first change that they lack. */
  clear(): { readonly watchers: readonly Watcher[]; readonly from: WatchPlace } {
    const watchers = [...this.#groups.values()].flatMap((group) => [...group.watchers])
    const { next = 0, shown = 0 } = this.#cursor ?? {}
    for (const watcher of watchers) this.leave(watcher)
    return { watchers, from: { next, shown } }
  }
}

/** The name of what a watcher wants. */
export function groupOf({ from, to, previous }: WatchRequest, form: NewsForm<unknown>): string {
  const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString('hex')
  return `${hex(from)} ${to === undefined ? '' : hex(to)} ${previous} ${form.name}`
}

/** Something that wants to know of the changes in a range. */
export interface Interest {
  readonly range: KeyRange
}

/**
 * Finds who is interested in a key. Nearly all ranges are a single key or all keys with a prefix. These are found by name, so
 * that ten thousand of them cost a change no more than one. Other ranges are compared one by one.
 */
export class Interests<Each extends Interest> {
  readonly #keys = new Map<string, Set<Each>>()
  readonly #prefixes = new Map<string, Set<Each>>()
  /** The number of prefixes of each length. */
  readonly #lengths = new Map<number, number>()
  readonly #others = new Set<Each>()

  add(each: Each): void {
    const { range } = each
    const name = keyOf(range.from)
    const kind = kindOf(range)
    if (kind === 'other') this.#others.add(each)
    else if (kind === 'key') put(this.#keys, name, each)
    else if (put(this.#prefixes, name, each))
      this.#lengths.set(name.length, (this.#lengths.get(name.length) ?? 0) + 1)
  }

  remove(each: Each): void {
    const { range } = each
    const name = keyOf(range.from)
    const kind = kindOf(range)
    if (kind === 'other') this.#others.delete(each)
    else if (kind === 'key') take(this.#keys, name, each)
    else if (take(this.#prefixes, name, each)) {
      const left = this.#lengths.get(name.length)! - 1
      if (left === 0) this.#lengths.delete(name.length)
      else this.#lengths.set(name.length, left)
    }
  }

  /** Calls `found` for each that is interested in a key. */
  find(key: Uint8Array, found: (each: Each) => void): void {
    const name = keyOf(key)
    this.#keys.get(name)?.forEach(found)
    for (const length of this.#lengths.keys())
      if (length <= name.length) this.#prefixes.get(name.slice(0, length))?.forEach(found)
    for (const each of this.#others) if (isWithin(key, each.range)) found(each)
  }
}

/** True if a key is in a range. */
export function isWithin(key: Uint8Array, { from, to }: KeyRange): boolean {
  return Buffer.compare(key, from) >= 0 && (to === undefined || Buffer.compare(key, to) < 0)
}

function kindOf({ from, to }: KeyRange): 'key' | 'prefix' | 'other' {
  const end = prefixEnd(from)
  if (to === undefined || end === undefined) return to === end ? 'prefix' : 'other'
  if (Buffer.compare(to, end) === 0) return 'prefix'
  return isSingleKey({ from, to }) ? 'key' : 'other'
}

/** The bytes as a string of as many characters. */
function keyOf(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('latin1')
}

/** Returns true if it is the first of its name. */
function put<Each>(map: Map<string, Set<Each>>, name: string, each: Each): boolean {
  const known = map.get(name)
  if (known === undefined) map.set(name, new Set([each]))
  else known.add(each)
  return known === undefined
}

/** Returns true if it was the last of its name. */
function take<Each>(map: Map<string, Set<Each>>, name: string, each: Each): boolean {
  const known = map.get(name)
  if (known === undefined || !known.delete(each) || known.size > 0) return false
  return map.delete(name)
}
