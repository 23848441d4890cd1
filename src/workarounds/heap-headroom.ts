import type { Clock, Timer } from '../common/clock.ts'
import { MIB } from '../common/units.ts'
import type { Heap } from './garbage-limit.ts'

/** Node.js 26 collects young buffers once they take 64 MiB, and frees them a little later. */
const MAX_HEADROOM_BYTES = 128 * MIB
const MAX_LIMIT_SHARE = 1 / 16

/** A heap so large that the headroom is a smaller share of it gets enough from V8. */
const MIN_PERCENT = 30

/** Buffers are in heavy use if they grow by this much between two samples. */
const HEAVY_BYTES = 2 * MIB
export const SAMPLE_MS = 200

/** The headroom ends this long after the last heavy use. */
export const LINGER_MS = 20_000

/**
 * Lets the heap grow further between full collections while many bytes pass through buffers.
 *
 * V8 counts even short-lived buffers against the old generation's limit, which is only a few megabytes above a small
 * heap. Large values would therefore cause several full collections per second, where young ones would free as much.
 *
 * @param limitBytes the memory limit of the process
 */
export function keepHeadroom(
  limitBytes: number,
  heap: Pick<Heap, 'sizes'>,
  clock: Clock,
  setV8Flag: (flag: string) => void,
): Timer {
  const headroomBytes = Math.min(MAX_HEADROOM_BYTES, MAX_LIMIT_SHARE * limitBytes)
  let lastBuffers = heap.sizes().buffers
  let heavyUntil = -Infinity
  let current = 0
  const sample = (): void => {
    timer = clock.after(SAMPLE_MS, sample)
    const { objects, buffers } = heap.sizes()
    if (buffers - lastBuffers >= HEAVY_BYTES) heavyUntil = clock.now() + LINGER_MS
    lastBuffers = buffers
    const wanted = Math.floor((100 * headroomBytes) / objects)
    // With 0, V8 chooses.
    const percent = clock.now() < heavyUntil && wanted >= MIN_PERCENT ? wanted : 0
    if (percent !== current) setV8Flag(`--heap-growing-percent=${(current = percent)}`)
  }
  let timer = clock.after(SAMPLE_MS, sample)
  return { cancel: () => timer.cancel() }
}
