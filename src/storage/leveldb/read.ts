import type { ReadOptions, Rows } from '../disk.ts'
import { PackedRows } from './packed-rows.ts'
import { verifyDatabase } from './verify.ts'

/**
 * Returns the records of a closed database, in order, as a by-product of verifying its files. LevelDB has no read-only
 * mode: to open a database, it rewrites the write-ahead file as a table, which takes several syncs and as much space.
 */
export async function readDatabase(
  directory: string,
  { key: only, ...options }: ReadOptions = {},
): Promise<Rows> {
  const rows = new PackedRows()
  await verifyDatabase(directory, {
    ...options,
    onChange(key, value, sequence) {
      if (only === undefined || key.equals(only)) rows.add(key, value, sequence)
    },
  })
  rows.dropDeleted()
  return rows
}

/**
 * Returns some version of a record in a closed database that may be damaged, or undefined if the damage comes first.
 *
 * @param skipPrefix the tables whose keys all start with this byte are not read
 */
export async function salvageRecord(
  directory: string,
  wanted: Uint8Array,
  skipPrefix: number,
): Promise<Uint8Array | undefined> {
  let newest: { readonly value: Buffer | undefined; readonly sequence: number } | undefined
  const onChange = (key: Buffer, value: Buffer | undefined, sequence: number): void => {
    if (key.equals(wanted) && sequence > (newest?.sequence ?? -1))
      newest = { sequence, value: value && Buffer.from(value) }
  }
  await verifyDatabase(directory, { onChange, skipPrefix }).catch(() => {})
  return newest?.value
}
