export { setFlagsFromString as setV8Flag } from 'node:v8'

/** The V8 flags that nodes and bulk commands set themselves, because `NODE_OPTIONS` does not allow them. */
export function v8Flags(v8Version: string): string[] {
  // If one burst of requests survives a garbage collection, V8 assumes that all later ones will too, and allocates them
  // in the old generation. There they keep their messages alive long after they finish.
  const flags = ['--no-allocation-site-pretenuring']
  // Little survives a young collection, so waking other threads costs more than they save.
  flags.push('--no-parallel-scavenge', '--no-concurrent-array-buffer-sweeping')
  // V8 collects the young generation when its buffers take four times this size. With Node 24's default that never
  // happens, and a full collection, which costs a hundred times as much, frees every 20 MB of messages instead.
  // An unknown flag would print an error.
  if (v8Version.startsWith('13.')) flags.push('--scavenger-max-new-space-capacity-mb=2')
  return flags
}

/**
 * V8 flags for a quiet node, each with its default. V8 normally optimizes a function only after 400 calls. It also
 * discards most optimized code when it shrinks an idle heap, because no live request keeps the hidden classes alive.
 */
export const QUIET_FLAGS: Flags = [
  ['--invocation-count-for-maglev=30', '--invocation-count-for-maglev=400'],
  ['--no-memory-reducer-favors-memory', '--memory-reducer-favors-memory'],
]

/** Otherwise the young generation would grow during the warm-up, and keep its pages. */
export const WARM_UP_FLAGS: Flags = [['--semi-space-growth-factor=1', '--semi-space-growth-factor=2']]

type Flags = readonly (readonly [flag: string, usual: string])[]

/** Returns a function that turns the flags of the warm-up on or off. */
export function flagSwitch(
  setFlag: ((flag: string) => void) | undefined,
): (flags: Flags, isOn: boolean) => void {
  // Only Node 24's V8 has all of these flags, and an unknown flag would print an error.
  const canSet = setFlag !== undefined && process.versions.v8.startsWith('13.')
  return (flags, isOn) => {
    if (canSet) for (const [flag, defaultFlag] of flags) setFlag(isOn ? flag : defaultFlag)
  }
}
