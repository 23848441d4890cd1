import { join } from 'node:path'
import { FORMAT_VERSION } from '../../src/storage/identity.ts'
import { balsa } from '../cli/support/balsa.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { addRecording, packDirectory } from './recording.ts'
import { fill } from './small-cluster.ts'

// Records a data directory and a backup in the newest format, for `data-directory.test.ts`:
//
//     node --import ./scripts/lib/preload.mjs test/recorded/record.ts
//
// Run it once for each new format, and commit the output. Existing recordings are never overwritten.

const parent = temporaryDirectory()
await fill(join(parent, 'n1'), async ({ clientAddress }) => {
  // This comes first because a backup checkpoints everything, and the log must have entries beyond the checkpoint.
  addRecording(FORMAT_VERSION, 'data.json', packDirectory(join(parent, 'n1')))
  const { exitCode, bytes, errors } = await balsa('backup', '-', '--endpoints', clientAddress)
  if (exitCode !== 0) throw new Error(errors)
  addRecording(FORMAT_VERSION, 'backup', bytes)
})
