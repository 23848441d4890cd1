import { crc32 } from 'node:zlib'
import { Reader, Writer } from '../../wire/protobuf.ts'

/** A new cluster's revisions begin this far after the inherited ones if nothing else is asked for. See `Lineage`. */
const REVISION_GAP = 2 ** 40

/** The highest revision at which a cluster can begin. It leaves room for its own, and for another restore. */
export const MAX_FIRST_REVISION = Number.MAX_SAFE_INTEGER - REVISION_GAP

/** The revision at which the successor of a cluster begins: `wanted`, if that is possible. */
export function revisionAfterGap(lastRevision: number, wanted: number): number {
  return wanted > lastRevision && wanted <= MAX_FIRST_REVISION ? wanted : lastRevision + REVISION_GAP
}

/** A cluster whose state became that of another one: by a restore, a promotion, or `recover --force-new-cluster`. */
export interface Ancestor {
  readonly clusterId: Uint8Array
  /** The last of its revisions that was inherited. */
  readonly lastRevision: number
  /** The revision at which its successor began. The successor's first write got the one after it. */
  readonly firstRevision: number
}

/**
 * The clusters that this one continues, the oldest first. It is a value, and a part of the replicated state.
 *
 * The old cluster may have gone on after the backup, so that its clients know of revisions that nobody inherited. If its
 * successor gave these numbers to other changes, a client that watches from there on would hear of nothing for a long time,
 * and would take old values for the present ones. So the successor begins far above them, and leaves a gap. Whoever names
 * a revision in the gap has followed the old cluster, and gets COMPACTED: on that, clients read everything anew.
 */
export class Lineage {
  /** That of a cluster that began by itself. */
  static readonly NONE = new Lineage([])

  readonly ancestors: readonly Ancestor[]
  /** The ids of the ancestors, the newest first. */
  readonly clusterIds: readonly Uint8Array[]
  /** As stored; empty if there are no ancestors. */
  readonly encoded: Uint8Array
  readonly checksum: number
  /** For each ancestor, how many revisions the gaps up to and including its own have skipped. */
  readonly #skipped: readonly number[]

  constructor(ancestors: readonly Ancestor[]) {
    this.ancestors = ancestors
    this.clusterIds = ancestors.map(({ clusterId }) => clusterId).reverse()
    this.encoded = encode(ancestors)
    this.checksum = this.encoded.length === 0 ? 0 : crc32(this.encoded)
    let skipped = 0
    this.#skipped = ancestors.map(
      ({ lastRevision, firstRevision }) => (skipped += firstRevision - lastRevision),
    )
  }

  /** Throws a WireError if the bytes are not those of `encoded`. */
  static decode(encoded: Uint8Array): Lineage {
    const ancestors: Ancestor[] = []
    const reader = new Reader(encoded)
    for (let tag = reader.tag(); tag !== 0; tag = reader.tag()) {
      if (tag === 0x0a) ancestors.push(readAncestor(reader.nested()))
      else reader.skip(tag)
    }
    return ancestors.length === 0 ? Lineage.NONE : new Lineage(ancestors)
  }

  /** The first revision from this one on that is in no gap. */
  beyondGap(revision: number): number {
    const gap = this.ancestors.find(
      ({ lastRevision, firstRevision }) => revision > lastRevision && revision < firstRevision,
    )
    return gap?.firstRevision ?? revision
  }

  /** The revision of the store right before the change that came after the one at `revision`. */
  settled(revision: number): number {
    let settled = revision
    for (const { lastRevision, firstRevision } of this.ancestors)
      if (settled >= lastRevision && settled < firstRevision) settled = firstRevision
    return settled
  }

  /** The number of a revision if the gaps are not counted. A revision in a gap has that of the last one before it. */
  ordinal(revision: number): number {
    for (let i = this.ancestors.length - 1; i >= 0; i--) {
      const { lastRevision, firstRevision } = this.ancestors[i]!
      if (revision >= firstRevision) return revision - this.#skipped[i]!
      if (revision > lastRevision) return this.ordinal(lastRevision)
    }
    return revision
  }

  /** The revision of the change with this number. See `ordinal`. */
  revisionOf(ordinal: number): number {
    for (let i = this.ancestors.length - 1; i >= 0; i--) {
      const skipped = this.#skipped[i]!
      if (ordinal + skipped > this.ancestors[i]!.firstRevision) return ordinal + skipped
    }
    return ordinal
  }
}

function encode(ancestors: readonly Ancestor[]): Uint8Array {
  const writer = new Writer(ancestors.length * 48)
  for (const { clusterId, lastRevision, firstRevision } of ancestors) {
    const begun = writer.begin(1)
    writer.bytes(1, clusterId)
    writer.uint(2, lastRevision)
    writer.uint(3, firstRevision)
    writer.end(begun)
  }
  return writer.finish()
}

function readAncestor(reader: Reader): Ancestor {
  const ancestor = { clusterId: new Uint8Array(0), lastRevision: 0, firstRevision: 0 }
  for (let tag = reader.tag(); tag !== 0; tag = reader.tag()) {
    // Copied, because bytes are views of a record that need not stay in memory.
    if (tag === 0x0a) ancestor.clusterId = Uint8Array.from(reader.bytes())
    else if (tag === 0x10) ancestor.lastRevision = reader.uint()
    else if (tag === 0x18) ancestor.firstRevision = reader.uint()
    else reader.skip(tag)
  }
  return ancestor
}
