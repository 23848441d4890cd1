import { crc32 } from 'node:zlib'
import { Reader, Writer } from '../../wire/protobuf.ts'
import type { ClusterRef } from '../../wire/types.ts'

/** The maximum number of ancestors that a cluster names to others. It may be restored every night. */
const MAX_NAMED_ANCESTORS = 64

/**
 * A cluster whose state became that of another one: by a restore, a promotion, or `recover --force-new-cluster`. Both revisions
 * are 0 for one whose state came by way of a standby's source, so that it leaves no gap here.
 */
export interface Ancestor extends ClusterRef {
  /** The last of its revisions that was inherited. */
  readonly lastRevision: number
  /** The revision at which its successor began. The successor's first write got the one after it. */
  readonly firstRevision: number
}

/**
 * The identity of a cluster, and the clusters that it continues, the oldest first. It is a value, and a part of the replicated state.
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
  /** Undefined until the cluster's first leader at the feature level `Identity` has chosen it. */
  readonly identity: Uint8Array | undefined
  /** As stored; empty if there is neither. */
  readonly encoded: Uint8Array
  readonly checksum: number
  /** For each ancestor, how many revisions the gaps up to and including its own have skipped. */
  readonly #skipped: readonly number[]

  constructor(ancestors: readonly Ancestor[], identity?: Uint8Array) {
    this.ancestors = ancestors
    this.identity = identity
    this.encoded = encode(ancestors, identity)
    this.checksum = this.encoded.length === 0 ? 0 : crc32(this.encoded)
    let skipped = 0
    this.#skipped = ancestors.map(
      ({ lastRevision, firstRevision }) => (skipped += firstRevision - lastRevision),
    )
  }

  /** Throws a WireError if the bytes are not those of `encoded`. */
  static decode(encoded: Uint8Array): Lineage {
    const ancestors: Ancestor[] = []
    let identity: Uint8Array | undefined
    const reader = new Reader(encoded)
    for (let tag = reader.tag(); tag !== 0; tag = reader.tag()) {
      if (tag === 0x0a) ancestors.push(readAncestor(reader.nested()))
      else if (tag === 0x12) identity = Uint8Array.from(reader.bytes())
      else reader.skip(tag)
    }
    return encoded.length === 0 ? Lineage.NONE : new Lineage(ancestors, identity)
  }

  /** The ancestors that the cluster names to clients and standbys, the newest first. */
  get namedAncestors(): readonly ClusterRef[] {
    return this.ancestors.slice(-MAX_NAMED_ANCESTORS).reverse()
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

function encode(ancestors: readonly Ancestor[], identity: Uint8Array | undefined): Uint8Array {
  const writer = new Writer(ancestors.length * 48)
  for (const ancestor of ancestors) {
    const begun = writer.begin(1)
    writer.bytes(1, ancestor.clusterId)
    writer.uint(2, ancestor.lastRevision)
    writer.uint(3, ancestor.firstRevision)
    if (ancestor.identity !== undefined) writer.bytes(4, ancestor.identity)
    writer.end(begun)
  }
  if (identity !== undefined) writer.bytes(2, identity)
  return writer.finish()
}

function readAncestor(reader: Reader): Ancestor {
  const ancestor = { clusterId: new Uint8Array(0), lastRevision: 0, firstRevision: 0 }
  for (let tag = reader.tag(); tag !== 0; tag = reader.tag()) {
    // Copied, because bytes are views of a record that need not stay in memory.
    if (tag === 0x0a) ancestor.clusterId = Uint8Array.from(reader.bytes())
    else if (tag === 0x10) ancestor.lastRevision = reader.uint()
    else if (tag === 0x18) ancestor.firstRevision = reader.uint()
    else if (tag === 0x22) Object.assign(ancestor, { identity: Uint8Array.from(reader.bytes()) })
    else reader.skip(tag)
  }
  return ancestor
}
