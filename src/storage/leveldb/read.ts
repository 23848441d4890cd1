import type { ReadOptions, Row } from '../disk.ts'
import { verifyDatabase } from './verify.ts'

interface Version {
  readonly key: Buffer
  readonly value: Buffer | undefined
  readonly sequence: number
}

/**
 * Returns the records of a closed database, in order, as a by-product of verifying its files. LevelDB has no read-only
 * mode: to open a database, it rewrites the write-ahead file as a table, which takes several syncs and as much space.
 */
export async function readDatabase(directory: string, { key: only, pace }: ReadOptions = {}): Promise<Row[]> {
  // By the key as Latin-1, which sorts like the bytes.
  const newest = new Map<string, Version>()
  await verifyDatabase(directory, {
    ...(pace && { pace }),
    onChange(key, value, sequence) {
      if (only !== undefined && !key.equals(only)) return
      const text = key.toString('latin1')
      if (sequence > (newest.get(text)?.sequence ?? -1)) newest.set(text, { key, value, sequence })
    },
  })
  const rows: Row[] = []
  for (const text of [...newest.keys()].sort()) {
    const { key, value } = newest.get(text)!
    if (value !== undefined) rows.push([key, value])
  }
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
  let newest: Version | undefined
  const onChange = (key: Buffer, value: Buffer | undefined, sequence: number): void => {
    if (key.equals(wanted) && sequence > (newest?.sequence ?? -1))
      newest = { key, sequence, value: value && Buffer.from(value) }
  }
  await verifyDatabase(directory, { onChange, skipPrefix }).catch(() => {})
  return newest?.value
}
