import { spreadOf } from '../statistics.ts'

/** The parts of V8's profile format that are used here. Times are in microseconds. */
export interface CpuProfile {
  readonly nodes: readonly ProfileNode[]
  /** The node id of each sample. */
  readonly samples: readonly number[]
  /** Each sample's time since the previous one. */
  readonly timeDeltas: readonly number[]
}

interface ProfileNode {
  readonly id: number
  readonly children?: readonly number[]
  readonly callFrame: {
    readonly functionName: string
    readonly url: string
    /** Zero-based. */
    readonly lineNumber: number
  }
}

/** A function and the time spent in it, excluding its callees. */
export interface SelfTime {
  readonly name: string
  /** The shortened file name and line; empty for V8 internals. */
  readonly where: string
  readonly ms: number
  /** The fraction of non-idle time. */
  readonly share: number
}

/** V8's name for idle time, which is excluded. */
const IDLE = '(idle)'

/**
 * Returns self time by function, in descending order. Every sample counts as the median interval: on a shared
 * machine, longer intervals mean that the process was descheduled, not that the function was slow.
 */
export function selfTimes(profile: CpuProfile): SelfTime[] {
  const nodes = new Map(profile.nodes.map((node) => [node.id, node.callFrame]))
  const medianInterval = profile.timeDeltas.length === 0 ? 0 : spreadOf(profile.timeDeltas).median
  const totals = new Map<string, { name: string; where: string; samples: number }>()
  let busy = 0
  for (const id of profile.samples) {
    const frame = nodes.get(id)
    if (frame === undefined || frame.functionName === IDLE) continue
    busy++
    const name = frame.functionName || '(anonymous)'
    const where = frame.url === '' ? '' : `${shortUrl(frame.url)}:${frame.lineNumber + 1}`
    const total = totals.get(`${name} ${where}`) ?? { name, where, samples: 0 }
    total.samples++
    totals.set(`${name} ${where}`, total)
  }
  return [...totals.values()]
    .toSorted((a, b) => b.samples - a.samples)
    .map(({ name, where, samples }) => ({
      name,
      where,
      ms: (samples * medianInterval) / 1000,
      share: samples / busy,
    }))
}

/** Returns the fraction of non-idle time spent in the files whose URLs match, including what they call. */
export function shareOf({ nodes, samples }: CpuProfile, files: RegExp): number {
  const byId = new Map(nodes.map((node) => [node.id, node]))
  const inside = new Set(nodes.filter(({ callFrame }) => files.test(callFrame.url)).map(({ id }) => id))
  for (const id of inside) for (const child of byId.get(id)?.children ?? []) inside.add(child)
  const busy = samples.filter((id) => byId.get(id)?.callFrame.functionName !== IDLE)
  return busy.filter((id) => inside.has(id)).length / busy.length
}

/** Strips everything before the package name or `dist`. */
function shortUrl(url: string): string {
  const from = ['/node_modules/', '/dist/'].map((part) => url.lastIndexOf(part)).find((at) => at >= 0)
  return from === undefined ? url : url.slice(from + 1).replace(/^node_modules\//, '')
}
