// The parts of writing an archive that a simulation replaces or wraps.
export { AGE as cipher, checkRecipients } from '../../encryption.ts'
export { ZLIB as compression } from '../compression.ts'
export { openStore } from '../stores/open.ts'
export { Archiver } from './archiver.ts'
export { tryTarget } from './target.ts'
