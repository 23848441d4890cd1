import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { chmodSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { Job } from '../../../src/cli/job.ts'
import { launchOf } from '../../../src/cli/launch.ts'
import { needs, program } from '../../support/needs.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { fakeWorld } from '../support/fake-context.ts'

describe('terminating a job', () => {
  it(
    'does not leave `su` stopped, although it stops itself when its child is stopped',
    needs('linux', 'root', program('su')),
    async () => {
      const folder = temporaryDirectory()
      chmodSync(folder, 0o711)
      const one = async (name: string): Promise<void> => {
        const ready = join(folder, name)
        execFileSync('mkfifo', [ready])
        chmodSync(ready, 0o666)
        const { context, signals } = fakeWorld()
        const command = ['su', 'nobody', '-s', '/bin/sh', '-c', `echo >'${ready}'; exec sleep 30`]
        const { exited } = new Job(launchOf(command), { context, env: {} })
        await readFile(ready)
        signals.emit('SIGTERM')
        assert.equal((await exited).exitCode, 128 + 15)
      }
      await Promise.all(Array.from({ length: 8 }, (_, i) => one(`${i}`)))
    },
  )
})
