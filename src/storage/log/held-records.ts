// The records of the writes that a node holds for its leader.
import {
  decodeHeldWrites,
  encodeHeldWrites,
  type HeldChanges,
  type HeldRecord,
} from '../../wire/exchange/fast-writes.ts'
import { damaged } from '../disk-failure.ts'
import type { Database, DatabaseBatch } from '../disk.ts'
import { addChecksum, HELD_KEYS, stripChecksum } from './log-records.ts'

const ID_BYTES = 6

function heldKey(id: number): Uint8Array {
  const key = Buffer.alloc(HELD_KEYS.gte.length + ID_BYTES)
  key.writeUIntBE(id, HELD_KEYS.gte.length, ID_BYTES)
  return key
}

/** The number of records that the changes add, or a negative one. */
export function countOf({ added, removed }: HeldChanges): number {
  return (added === undefined ? 0 : 1) - removed.length
}

/** Adds the changes to a batch. Returns the size of the new record, in bytes. */
export function writeHeld(batch: DatabaseBatch, { added, removed }: HeldChanges): number {
  for (const id of removed) batch.del(heldKey(id))
  if (added === undefined) return 0
  const record = addChecksum(encodeHeldWrites(added.writes))
  batch.put(heldKey(added.id), record)
  return record.length
}

/**
 * Reads all held writes, in order. Throws DamagedDataError if a record is corrupt or there are not exactly `count`
 * records.
 */
export async function readHeld(database: Database, path: string, count: number): Promise<HeldRecord[]> {
  const found: HeldRecord[] = []
  const iterator = database.iterator(HELD_KEYS)
  try {
    for (;;) {
      const page = await iterator.nextv(1000)
      if (page.length === 0) break
      for (const [key, value] of page) found.push(decodeHeldRecord(path, key, value))
    }
  } finally {
    await iterator.close()
  }
  if (found.length === count) return found
  throw damaged(
    `The log in ${path} has ${found.length} records of held writes, but ${count} had been written`,
  )
}

function decodeHeldRecord(path: string, key: Uint8Array, value: Uint8Array): HeldRecord {
  const encoded = stripChecksum(value)
  if (encoded === undefined)
    throw damaged(`The log in ${path}: a record of held writes has a checksum mismatch`)
  const id = Buffer.from(key).readUIntBE(HELD_KEYS.gte.length, ID_BYTES)
  return { id, writes: decodeHeldWrites(encoded) }
}
