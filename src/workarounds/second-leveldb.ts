import { Level } from 'level'
import { ClassicLevel as SecondLevel } from 'second-level'

/**
 * A second copy of the native library behind `level`, which npm installs under an alias. Each copy has its own
 * LevelDB, with a single thread that flushes and compacts the tables of all its databases. With only one copy, log
 * appends stalled for two seconds or more while the state was being compacted.
 */
export const SECOND_COPY = SecondLevel as unknown as typeof Level<Uint8Array, Uint8Array>

/** pnpm resolves both names to the same files. */
export const HAS_SECOND_COPY = SECOND_COPY !== Level
