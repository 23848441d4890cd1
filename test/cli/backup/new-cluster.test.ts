import assert from 'node:assert/strict'
import { readdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { FORMAT_VERSION, writeUnfinished } from '../../../src/storage/identity.ts'
import { NodeDisk } from '../../../src/storage/node-disk.ts'
import { unpackDirectory } from '../../recorded/recording.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { balsa } from '../support/balsa.ts'

describe('balsa recover --force-new-cluster', () => {
  /**
   * Applies `change` to the recorded directory and runs the command on it. Also returns the files it has afterward.
   */
  async function force(change: (directory: string) => unknown, ...flags: string[]) {
    const parent = temporaryDirectory()
    const directory = join(parent, 'n1')
    unpackDirectory(FORMAT_VERSION, directory)
    await change(directory)
    const before = readdirSync(directory)
    const answer = await balsa('recover', '--data', directory, '--force-new-cluster', ...flags)
    return { ...answer, before, after: readdirSync(directory) }
  }

  it("reports the log's extent for comparing survivors, and changes nothing without --yes", async () => {
    const { exitCode, text, before, after } = await force(() => {})
    assert.equal(exitCode, 0)
    assert.match(text, /last entry has term 4 and index \d+/)
    assert.match(text, /Writes that only the lost nodes had are lost/)
    assert.deepEqual(after, before)
  })

  it('does not repair damage implicitly, since that is a separate decision', async () => {
    const { exitCode, text, before, after } = await force(
      (directory) => rmSync(join(directory, 'state-1'), { recursive: true }),
      '--yes',
    )
    assert.equal(exitCode, 4)
    assert.match(text, /Damaged: .*state-1 is missing/)
    assert.deepEqual(after, before)
  })

  it('rejects an unfinished restore', async () => {
    const unfinished = async (directory: string) => writeUnfinished(await NodeDisk.open(directory))
    const { exitCode, errors } = await force(unfinished, '--yes')
    assert.equal(exitCode, 7)
    assert.match(errors, /unfinished restore/)
  })
})
