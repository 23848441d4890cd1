import { setArchiveRequest } from '../../src/wire/recovery/archive.ts'
import { archiveOrStandbyChange } from '../../src/wire/recovery/archive-and-standby.ts'
import { type Example, example } from './example.ts'

const settings = { location: '/a', lagMs: 1, keepMs: 2, recipients: ['age1a', 'age1b'] }

/** The formats of feature level `Encryption`. */
export const ENCRYPTION_EXAMPLES: readonly Example[] = [
  example('encryption: the request', setArchiveRequest, { ...settings, plaintext: true }),
  example('encryption: set the archive', archiveOrStandbyChange, {
    type: 'setArchive',
    archive: { ...settings, folder: 'b', keyChanges: 3 },
  }),
]
