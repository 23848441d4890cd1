// The code that a node loads only once it writes an archive.
export { ZLIB as compression } from '../compression.ts'
export { openStore } from '../stores/open.ts'
export { Archiver } from './archiver.ts'
export { tryTarget } from './target.ts'
