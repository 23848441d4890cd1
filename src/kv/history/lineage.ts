import { crc32 } from 'node:zlib'
import { isSame } from '../../wire/admin/kinship.ts'
import { Reader, Writer } from '../../wire/encoding/protobuf.ts'
import type { ClusterRef } from '../../wire/types.ts'

/** The maximum number of ancestors that a cluster reports to others. A cluster might be restored every night. */
const MAX_REPORTED_ANCESTORS = 64

/**
 * A cluster whose state another one inherited, through a restore, a promotion or `recover --force-new-cluster`. Both
 * revisions are 0 for an ancestor inherited by way of a standby's source, so that it leaves no gap here.
 */
export interface Ancestor extends ClusterRef {
  /** The last of its revisions that was inherited. */
  readonly lastRevision: number
  /** The revision at which its successor started. The successor's first write got the next one. */
  readonly firstRevision: number
}

/**
 * A cluster's identity and its ancestors, oldest first. Immutable, and part of the replicated state.
 *
 * The old cluster may have kept running after the backup, so its clients may know revisions that were never
 * inherited. If the successor reused those numbers for other changes, a client watching from there would receive no
 * events for a long time, and would mistake old values for current ones. The successor therefore starts far above
 * them, leaving a gap. A client that requests a revision in the gap must have followed the old cluster. It gets
 * COMPACTED, which makes it reread everything.
 */
export class Lineage {
  /** The lineage of a cluster without ancestors. */
  static readonly NONE = new Lineage([])

  readonly ancestors: readonly Ancestor[]
  /** Undefined until the cluster's first leader at feature level `Identity` has chosen it. */
  readonly identity: Uint8Array | undefined
  /** The stored form. Empty if there are no ancestors and no identity. */
  readonly encoded: Uint8Array
  readonly checksum: number
  /** For each ancestor, the number of revisions skipped by all gaps up to and including its own. */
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

  /** The inverse of `encoded`. Throws WireError if the bytes are malformed. */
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

  /** The ancestors that the cluster reports to clients and standbys, newest first. */
  get reportedAncestors(): readonly ClusterRef[] {
    return this.ancestors.slice(-MAX_REPORTED_ANCESTORS).reverse()
  }

  /**
   * How another node's `encoded` lineage compares with this one. A node that has not applied the identity yet is
   * `compatible` if its ancestors can still grow into the other's. The identity is encoded last, so that is a prefix.
   */
  compare(encoded: Uint8Array = Lineage.NONE.encoded): 'same' | 'compatible' | 'different' {
    const identity = identityIn(encoded)
    if (identity !== undefined && this.identity !== undefined)
      return isSame(identity, this.identity) ? 'same' : 'different'
    const length = Math.min(encoded.length, this.encoded.length)
    const isPrefix = isSame(encoded.subarray(0, length), this.encoded.subarray(0, length))
    return isPrefix ? 'compatible' : 'different'
  }

  /** The first revision at or after this one that is not in a gap. */
  beyondGap(revision: number): number {
    const gap = this.ancestors.find(
      ({ lastRevision, firstRevision }) => revision > lastRevision && revision < firstRevision,
    )
    return gap?.firstRevision ?? revision
  }

  /**
   * The store's revision just before the first change after `revision`. It differs from `revision` only across a gap.
   */
  settled(revision: number): number {
    let settled = revision
    for (const { lastRevision, firstRevision } of this.ancestors)
      if (settled >= lastRevision && settled < firstRevision) settled = firstRevision
    return settled
  }

  /**
   * A revision's number when gaps are not counted. A revision inside a gap has the number of the last one before the
   * gap.
   */
  ordinal(revision: number): number {
    for (let i = this.ancestors.length - 1; i >= 0; i--) {
      const { lastRevision, firstRevision } = this.ancestors[i]!
      if (revision >= firstRevision) return revision - this.#skipped[i]!
      if (revision > lastRevision) return this.ordinal(lastRevision)
    }
    return revision
  }

  /** The revision of the change with this number. The inverse of `ordinal`. */
  revisionOf(ordinal: number): number {
    for (let i = this.ancestors.length - 1; i >= 0; i--) {
      const skipped = this.#skipped[i]!
      if (ordinal + skipped > this.ancestors[i]!.firstRevision) return ordinal + skipped
    }
    return ordinal
  }
}

/** Malformed bytes have no identity, and are no prefix of a lineage either. */
function identityIn(encoded: Uint8Array): Uint8Array | undefined {
  try {
    return Lineage.decode(encoded).identity
  } catch {
    return undefined
  }
}

function encode(ancestors: readonly Ancestor[], identity: Uint8Array | undefined): Uint8Array {
  const writer = new Writer(ancestors.length * 48)
  for (const ancestor of ancestors) {
    const start = writer.begin(1)
    writer.bytes(1, ancestor.clusterId)
    writer.uint(2, ancestor.lastRevision)
    writer.uint(3, ancestor.firstRevision)
    if (ancestor.identity !== undefined) writer.bytes(4, ancestor.identity)
    writer.end(start)
  }
  if (identity !== undefined) writer.bytes(2, identity)
  return writer.finish()
}

function readAncestor(reader: Reader): Ancestor {
  const ancestor = { clusterId: new Uint8Array(0), lastRevision: 0, firstRevision: 0 }
  for (let tag = reader.tag(); tag !== 0; tag = reader.tag()) {
    // Copied, because the bytes are a view of a record that should not be kept in memory.
    if (tag === 0x0a) ancestor.clusterId = Uint8Array.from(reader.bytes())
    else if (tag === 0x10) ancestor.lastRevision = reader.uint()
    else if (tag === 0x18) ancestor.firstRevision = reader.uint()
    else if (tag === 0x22) Object.assign(ancestor, { identity: Uint8Array.from(reader.bytes()) })
    else reader.skip(tag)
  }
  return ancestor
}
