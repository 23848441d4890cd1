export { setFlagsFromString as setV8Flag } from 'node:v8'

/** The major versions of Node.js for which all of docs/workarounds.md has been reviewed. A check fails on any other. */
export const REVIEWED_NODES: readonly number[] = [20, 22, 24, 26]

export interface V8Flag {
  readonly flag: string
  /** Restores the default, if the flag is temporary. */
  readonly usual?: string
  /** The major versions of Node.js that need it and have it. An unknown flag would print an error. */
  readonly nodes: readonly number[] | 'all'
}

/** The flags that nodes and bulk commands set themselves, because `NODE_OPTIONS` does not allow them. */
export const HEAP_FLAGS: readonly V8Flag[] = [
  // If one burst of requests survives a garbage collection, V8 assumes that all later ones will too, and allocates them
  // in the old generation. There they keep their messages alive long after they finish.
  { flag: '--no-allocation-site-pretenuring', nodes: 'all' },
  // Little survives a young collection, so waking other threads costs more than they save.
  { flag: '--no-parallel-scavenge', nodes: 'all' },
  { flag: '--no-concurrent-array-buffer-sweeping', nodes: 'all' },
  // V8 collects the young generation when its buffers take four times this size. With Node 24's default that never
  // happens, and a full collection, which costs a hundred times as much, frees every 20 MB of messages instead.
  // Node 26 has no such flag, and relies on heap-headroom.ts.
  { flag: '--scavenger-max-new-space-capacity-mb=2', nodes: [24] },
]

/** The flags that every command needs once V8 optimizes its code. */
export const OPTIMIZER_FLAGS: readonly V8Flag[] = [
  // V8 aborts if a collection during a fast call into Node, such as `Buffer.compare`, discards the caller's optimized code.
  { flag: '--no-turbo-fast-api-calls', nodes: [25, 26] },
]

export const QUIET_FLAGS: readonly Required<V8Flag>[] = [
  // A quiet node takes long to make 400 calls. Earlier versions have this compiler turned off.
  { flag: '--invocation-count-for-maglev=30', usual: '--invocation-count-for-maglev=400', nodes: [24, 26] },
  // V8 discards most optimized code when it shrinks an idle heap, because no live request keeps the hidden classes alive.
  // Only Node 24 can be told not to.
  { flag: '--no-memory-reducer-favors-memory', usual: '--memory-reducer-favors-memory', nodes: [24] },
]

/** Otherwise the young generation would grow during the warm-up, and keep its pages. */
export const WARM_UP_FLAGS: readonly Required<V8Flag>[] = [
  { flag: '--semi-space-growth-factor=1', usual: '--semi-space-growth-factor=2', nodes: [24, 26] },
]

/** The flags that apply to a version of Node.js. */
export function flagsFor<Flag extends V8Flag>(
  flags: readonly Flag[],
  version = process.versions.node,
): Flag[] {
  return flags.filter(({ nodes }) => nodes === 'all' || nodes.includes(parseInt(version)))
}

/** Returns a function that turns the flags of the warm-up on or off. */
export function flagSwitch(
  setFlag: ((flag: string) => void) | undefined,
): (flags: readonly Required<V8Flag>[], isOn: boolean) => void {
  return (flags, isOn) => {
    for (const { flag, usual } of flagsFor(flags)) setFlag?.(isOn ? flag : usual)
  }
}
