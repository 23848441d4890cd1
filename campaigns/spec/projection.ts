import type { Configuration } from '../../src/raft/configuration.ts'
import type { Disk, Position, Recorder, Step, Write } from './recorder.ts'
import { type Bounds, STEPS } from './spin.ts'
import { lineOf } from './trace-checker.ts'

/** What a trace may use. A key's later writes are left out. */
export const TRACE_BOUNDS: Required<Bounds> = { nodes: 16, terms: 127, slots: 2048, writes: 30, reads: 255 }

/** A recording as the specification sees it for one key, with everything numbered. */
export class Projection {
  readonly #recorder: Recorder
  readonly #steps: readonly Step[]
  readonly #terms: readonly number[]
  readonly #writes: readonly Write[]
  readonly #lastRounds: ReadonlyMap<Write, number>
  readonly #disks: Pick<Disk, 'id' | 'incarnation'>[] = []
  /** The reads in flight at the current line, oldest first. */
  readonly #reads: Step[] = []

  constructor(recorder: Recorder, key: string) {
    this.#recorder = recorder
    this.#steps = recorder.steps.filter(({ isVoid }) => isVoid !== true)
    this.#terms = [0, ...recorder.terms.keys()].sort((a, b) => a - b)
    const writes = new Set(this.#steps.flatMap(({ writes = [] }) => writes))
    this.#writes = [...writes].filter(({ keys }) => keys.includes(key)).slice(0, TRACE_BOUNDS.writes)
    this.#lastRounds = new Map(this.#writes.map((write) => [write, this.#bestRoundOf(write)]))
  }

  get founders(): number {
    return this.#setOf(this.#recorder.initial!, 'voters')
  }

  get lines(): string[] {
    return this.#steps.flatMap((step) => this.#lineOf(step) ?? [])
  }

  #lineOf(step: Step): string | undefined {
    const { n, c, t, e, writes, configuration, read } = step
    const ids = writes?.map((write) => this.#writes.indexOf(write)).filter((id) => id >= 0) ?? []
    const set = ids.reduce((all, id) => all | (1 << id), 0)
    const values: Record<string, number | undefined> = {
      ...{ n: n && this.#numberOf(n), c: c && this.#numberOf(c), w: ids[0], e: e && this.#entryOf(e) },
      t: t && within(this.#terms.indexOf(t), 'terms'),
      r: read && this.#reads.indexOf(read),
      next: configuration && this.#setOf(configuration, 'voters'),
      old: configuration && this.#setOf(configuration, 'outgoing'),
    }
    let { name } = step
    if (name === 'read') within(this.#reads.push(step), 'reads')
    if (name === 'answer') this.#reads.splice(values.r!, 1)
    if (name === 'expectLog') return lineOf(name, values.n!, values.e!)
    if (name === 'expectRecovered') return lineOf(name, set)
    if (name === 'expectComplete')
      return set === 0 || ids.length < writes!.length ? undefined : lineOf(name, set)
    if (writes !== undefined && set === 0)
      return name === 'append' ? lineOf('appendOther', values.t!) : undefined
    if (step.holding !== undefined && roundOf(step) > this.#lastRounds.get(writes![0]!)!) {
      if (name === 'promise') return undefined
      name = 'keep'
    }
    return lineOf(name, ...STEPS.get(name)!.map((parameter) => values[parameter]!))
  }

  /**
   * In the specification, a report reaches the client at once or never. Those that would reset a tally that could still
   * complete must not.
   */
  #bestRoundOf(write: Write): number {
    const reports = this.#steps.filter(({ holding, writes }) => holding !== undefined && writes![0] === write)
    const holders = (round: number) =>
      new Set(reports.filter((each) => roundOf(each) === round).map(({ n }) => n))
    const promise = reports.find(
      (each) => each.name === 'promise' && holders(roundOf(each)).size >= each.holding!.quorum,
    )
    return promise === undefined ? Infinity : roundOf(promise)
  }

  #entryOf({ term, index }: Position): number {
    const offset = term === 0 ? 0 : index - this.#recorder.terms.get(term)!.parent.index - 1
    return this.#terms.indexOf(term) * TRACE_BOUNDS.slots + within(offset, 'slots')
  }

  #setOf(configuration: Configuration, group: 'voters' | 'outgoing'): number {
    return configuration[group].reduce((set, id) => {
      const incarnation = configuration.contacts.get(id)?.incarnation || this.#founderOf(id)
      return set | (1 << this.#numberOf({ id, incarnation }))
    }, 0)
  }

  /** A founder may lose a disk before that has taken part, even if the others have recorded it. */
  #founderOf(id: string): number {
    const disks = this.#recorder.disks.filter((disk) => disk.id === id && disk.isFounder)
    const hasActed = (disk: Disk) => this.#steps.some(({ name, n }) => n === disk && name !== 'expectLog')
    const isRecorded = (disk: Disk) =>
      this.#steps.some(
        ({ configuration }) => configuration?.contacts.get(id)?.incarnation === disk.incarnation,
      )
    return (disks.find(hasActed) ?? disks.find(isRecorded) ?? disks.at(-1))?.incarnation ?? 0
  }

  #numberOf(disk: Pick<Disk, 'id' | 'incarnation'>): number {
    const known = this.#disks.findIndex(
      ({ id, incarnation }) => id === disk.id && incarnation === disk.incarnation,
    )
    return within(known >= 0 ? known : this.#disks.push(disk) - 1, 'nodes')
  }
}

/** Orders the terms and configurations in which nodes hold a write. */
function roundOf({ holding }: Step): number {
  return holding!.term * 2 ** 24 + holding!.configuration
}

function within(value: number, bound: keyof Bounds): number {
  if (value < TRACE_BOUNDS[bound]) return value
  throw new Error(`the trace has more than ${TRACE_BOUNDS[bound]} ${bound}: raise TRACE_BOUNDS`)
}
