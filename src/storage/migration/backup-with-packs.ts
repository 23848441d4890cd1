import type { Clock } from '../../common/clock.ts'
import { decodeMeta, FORMAT_WITH_PACKS, META_KEY, type Meta } from '../../kv/layout.ts'
import type { StateChange } from '../../kv/types.ts'
import type { NodeDisk } from '../node-disk.ts'
import type { RowChecker } from '../snapshot/builder.ts'
import type { SnapshotRow } from '../snapshot/chunk.ts'
import { SnapshotError } from '../snapshot/snapshot.ts'
import { STATE_PREFIX } from '../state/state-directories.ts'
import { convertState, READ_OPTIONS } from './conversion.ts'
import { OldStateHasher } from './state-with-packs.ts'

/**
 * Checks the rows of a backup from a version of Balsa that stored each key's current value under the key itself, and
 * the history separately in packs. The rows are stored unchanged; `convertInPlace` then converts them to the current
 * format.
 */
export class LegacyRowChecker implements RowChecker {
  readonly #encodedMeta: Uint8Array
  readonly #meta: Meta
  readonly #hasher = new OldStateHasher()

  /** Throws DamagedDataError if the meta record is not in the legacy format. */
  constructor(encodedMeta: Uint8Array) {
    this.#encodedMeta = encodedMeta
    this.#meta = decodeMeta(encodedMeta, FORMAT_WITH_PACKS)
  }

  get keys(): number {
    return this.#hasher.keys
  }

  get sessions(): number {
    return this.#hasher.sessions
  }

  add({ key, value }: SnapshotRow): readonly StateChange[] {
    this.#hasher.add(key, value)
    return [[key, value]]
  }

  finish(): readonly StateChange[] {
    if (!this.#hasher.matches(this.#meta))
      throw new SnapshotError('The keys and sessions do not match the expected hash')
    return [[META_KEY, this.#encodedMeta]]
  }
}

/** Holds the state from such a backup while it is converted. */
export const OLD_STATE = `${STATE_PREFIX}old`

/** Converts the state in the database `name` to the current format. */
export async function convertInPlace(disk: NodeDisk, name: string, clock: Clock): Promise<void> {
  await disk.renameDatabase(name, OLD_STATE)
  const database = await disk.openDatabase(OLD_STATE, READ_OPTIONS)
  try {
    const from = { database, bytes: await disk.databaseBytes(OLD_STATE) }
    await convertState({ disk, clock, from, to: name })
  } finally {
    await database.close()
  }
  await disk.removeDatabase(OLD_STATE)
}
