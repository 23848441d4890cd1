import type { Rng } from './rng.ts'

/** A write that may not have reached the device yet. */
interface Pending {
  readonly version: number
  readonly offset: number
  readonly bytes: Uint8Array
}

/** A file written in place: its contents in the page cache, and which writes a power loss can undo or tear. */
export class SlotFileContent {
  readonly cached: Uint8Array
  #durable: Uint8Array
  #pending: Pending[] = []
  version = 0

  constructor(size: number) {
    this.cached = new Uint8Array(size)
    this.#durable = new Uint8Array(size)
  }

  /** Returns a file with the current contents of this one. */
  clone(): SlotFileContent {
    const copy = new SlotFileContent(this.cached.length)
    copy.cached.set(this.cached)
    copy.#durable.set(this.cached)
    return copy
  }

  write(offset: number, bytes: Uint8Array): void {
    const copy = new Uint8Array(bytes)
    this.cached.set(copy, offset)
    this.#pending.push({ version: ++this.version, offset, bytes: copy })
    // Assume that a write followed by this many others has long since been written back.
    if (this.#pending.length > 64) this.#writeBack(this.#pending.shift()!)
  }

  /** Everything up to this version has reached the device. */
  synced(version: number): void {
    while (this.#pending.length > 0 && this.#pending[0]!.version <= version) {
      this.#writeBack(this.#pending.shift()!)
    }
  }

  /**
   * The kernel writes back each offset independently and at any time, so each may hold any of the versions written
   * since the last sync. One write may also be torn, if the device was partway through it.
   */
  losePower(rng: Rng): void {
    const offsets = new Set(this.#pending.map(({ offset }) => offset))
    const torn = rng.chance(0.25) ? rng.pick([...offsets, -1]) : -1
    for (const offset of offsets) {
      const versions = this.#pending.filter((write) => write.offset === offset)
      const reached = rng.below(versions.length + 1)
      for (const write of versions.slice(0, reached)) this.#writeBack(write)
      const next = versions[reached]
      if (offset === torn && next !== undefined) {
        const half = rng.below(next.bytes.length)
        this.#durable.set(next.bytes.subarray(0, half), offset)
      }
    }
    this.#pending = []
    this.cached.set(this.#durable)
  }

  #writeBack({ offset, bytes }: Pending): void {
    this.#durable.set(bytes, offset)
  }
}
