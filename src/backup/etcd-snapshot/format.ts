import {
  bool,
  bytes,
  list,
  message,
  type MessageType,
  optional,
  string,
  uint,
} from '../../wire/encoding/codec.ts'
import { leaseId } from '../../wire/keys/leases.ts'
import { noItemLimit } from '../../wire/recovery/revision-record.ts'

// An etcd snapshot is a bbolt database followed by its SHA-256. bbolt's numbers are little-endian; etcd's are
// big-endian.

/** The magic number of a bbolt file. */
export const BOLT_MAGIC = 0xed0cdaed
/** The only bbolt format version in use. */
export const BOLT_VERSION = 2
/** The size of the SHA-256. */
export const HASH_BYTES = 32

/** A page starts with its id (8 bytes), kind (2), element count (2) and overflow page count (4). */
export const PAGE_HEADER = 16
/** The page kinds, except for the free list. */
export const PageKind = { Branch: 1, Leaf: 2, Meta: 4 } as const

/**
 * The size of an element. In a leaf: flags, position, key size, value size (4 bytes each). In a branch: position, key
 * size (4 each), page id (8). Positions are relative to the element.
 */
export const ELEMENT_BYTES = 16

/** Marks a leaf element whose value is a bucket. */
export const BUCKET_FLAG = 1
/**
 * A bucket starts with its root page id and a sequence number (8 bytes each). If the root is 0, its only page follows
 * inline.
 */
export const BUCKET_HEADER = 16

/** The offsets of the fields in pages 0 and 1. */
export const MetaField = {
  Magic: 16,
  Version: 20,
  PageSize: 24,
  Root: 32,
  FreeList: 48,
  Pages: 56,
  Transaction: 64,
  Checksum: 72,
} as const

/** The FNV-1a hash of a meta page's fields. */
export function metaChecksum(page: Uint8Array): bigint {
  let hash = 0xcbf29ce484222325n
  for (const byte of page.subarray(MetaField.Magic, MetaField.Checksum))
    hash = BigInt.asUintN(64, (hash ^ BigInt(byte)) * 0x100000001b3n)
  return hash
}

/**
 * A key in the `key` bucket: the revision (8 bytes), `_`, and the change's index within the revision (8). Deletions
 * append a `t`.
 */
export const REVISION_BYTES = 17
/** The `_`. */
export const REVISION_SEPARATOR = 0x5f
/** The `t`. */
export const TOMBSTONE = 0x74

/** A value in the `key` bucket. For a deletion, only the key is set. */
export interface StoredKey {
  readonly key: Uint8Array
  readonly createRevision: number
  readonly modRevision: number
  readonly version: number
  readonly value: Uint8Array
  readonly lease: bigint
}

/** The codec for a change. */
export const storedKey: MessageType<StoredKey> = message<StoredKey>({
  key: [1, bytes],
  createRevision: [2, uint],
  modRevision: [3, uint],
  version: [4, uint],
  value: [5, bytes],
  lease: [6, leaseId],
})

/** A value in the `lease` bucket. */
export interface StoredLease {
  readonly id: bigint
  readonly ttlSeconds: number
}

/** The codec for a lease. */
export const storedLease: MessageType<StoredLease> = message<StoredLease>({
  id: [1, leaseId],
  ttlSeconds: [2, uint],
})

/** A value in the `authUsers` bucket. */
export interface StoredUser {
  readonly name: string
  /** A bcrypt hash. */
  readonly password: Uint8Array
  readonly roles: readonly string[]
  readonly options: { readonly noPassword: boolean } | undefined
}

/** The codec for a user. */
export const storedUser: MessageType<StoredUser> = message<StoredUser>({
  name: [1, string],
  password: [2, bytes],
  roles: [3, list(string, 'roles', noItemLimit)],
  options: [4, optional(message<{ readonly noPassword: boolean }>({ noPassword: [1, bool] }))],
})

/** The permission types. */
export const Access = { Read: 0, Write: 1, ReadWrite: 2 } as const

export interface StoredPermission {
  readonly access: number
  readonly key: Uint8Array
  /** Empty for a single key, or a zero byte for all keys starting at `key`. */
  readonly rangeEnd: Uint8Array
}

/** A value in the `authRoles` bucket. */
export interface StoredRole {
  readonly name: string
  readonly permissions: readonly StoredPermission[]
}

const storedPermission = message<StoredPermission>({
  access: [1, uint],
  key: [2, bytes],
  rangeEnd: [3, bytes],
})

/** The codec for a role. */
export const storedRole: MessageType<StoredRole> = message<StoredRole>({
  name: [1, string],
  permissions: [2, list(storedPermission, 'permissions', noItemLimit)],
})
