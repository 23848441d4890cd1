import assert from 'node:assert/strict'
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { gzipSync } from 'node:zlib'
import { recorded, RECORDED_RELEASES, unpackDirectory } from '../../recorded/recording.ts'
import { LiveCluster } from '../../support/live-cluster.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { balsa } from '../support/balsa.ts'

const INCOMPLETE = /incomplete copy of 127\.0\.0\.1:\d+, so keys may be missing/

const newPath = () => join(temporaryDirectory(), 'new')

function fileOf(release: string, name: string): string {
  const file = newPath()
  writeFileSync(file, recorded(release, name))
  return file
}

/** The node's data is in the subdirectory n1, as in a local cluster. */
function directoryOf(release: string, name: string): { parent: string; data: string } {
  const parent = temporaryDirectory()
  unpackDirectory(release, join(parent, 'n1'), name)
  return { parent, data: join(parent, 'n1') }
}

for (const release of RECORDED_RELEASES)
  describe(`a standby's incomplete copy from release ${release}`, () => {
    /** Runs a command without the flag, checks that it did nothing, and runs it with the flag. */
    async function needsFlag(args: string[], assertUnchanged = () => {}): Promise<string> {
      const refused = await balsa(...args, '--json')
      const { error } = JSON.parse(refused.errors) as { error: { code: string; message: string } }
      assert.deepEqual([refused.exitCode, error.code, refused.text], [2, 'INCOMPLETE_COPY', ''])
      assert.match(error.message, /--allow-incomplete/)
      assertUnchanged()
      const { exitCode, text, errors } = await balsa(...args, '--allow-incomplete')
      assert.equal(exitCode, 0, errors)
      assert.match(text + errors, INCOMPLETE)
      return text
    }
    const missing = (path: string) => () => assert.ok(!existsSync(path))

    it('is backed up, converted and verified only with --allow-incomplete', async () => {
      const [file, converted] = [newPath(), newPath()]
      await needsFlag(['backup', file, '--data', directoryOf(release, 'incomplete').data], missing(file))
      await needsFlag(['backup', converted, '--format', 'etcd', '--from', file], missing(converted))
      await needsFlag(['backup', 'verify', file])
    })

    it('is restored from a backup or an archive only with --allow-incomplete', async () => {
      const [file, archive] = [fileOf(release, 'incomplete-backup'), newPath()]
      const summary = await needsFlag(['backup', 'verify', file])
      mkdirSync(archive)
      const revision = /at revision (\d+)/.exec(summary)![1]!.padStart(16, '0')
      const base = `base-${revision}-1767225600000-0123456789ab.gz`
      writeFileSync(join(archive, base), gzipSync(readFileSync(file)))
      for (const origin of [file, archive]) {
        const dir = newPath()
        await needsFlag(['restore', origin, '--dir', dir, '--nodes', '1'], missing(dir))
      }
    })

    it('becomes a new cluster only with --allow-incomplete, even if only its log shows the copy', async () => {
      const { parent, data } = directoryOf(release, 'incomplete')
      const contents = () => [readdirSync(data), readFileSync(join(data, 'identity'))]
      const before = contents()
      const args = ['recover', '--data', data, '--force-new-cluster']
      const { text } = await balsa(...args)
      assert.match(text, INCOMPLETE)
      assert.match(text, /--yes --allow-incomplete/)
      await needsFlag([...args, '--yes'], () => assert.deepEqual(contents(), before))
      await using cluster = await LiveCluster.start(parent, 1, 'incomplete')
      assert.equal((await cluster.client.get('first'))?.text(), 'copied')
    })
  })

for (const release of RECORDED_RELEASES)
  describe(`settings that a new cluster does not inherit from release ${release}`, () => {
    it('reports that a standby becomes writable', async () => {
      const [{ data }, file] = [directoryOf(release, 'standby'), newPath()]
      assert.equal((await balsa('backup', file, '--data', data)).errors, '')
      const restore = await balsa('restore', file, '--dir', newPath(), '--nodes', '1')
      assert.match(restore.errors, /^balsa: .*standby of 127.*accepts writes\.\n$/)
      const recover = await balsa('recover', '--data', data, '--force-new-cluster', '--yes')
      assert.match(recover.text, /standby of 127.*accepts writes/)
    })

    it('reports that archiving is off', async () => {
      const { errors } = await balsa('restore', fileOf(release, 'backup'), '--dir', newPath(), '--nodes', '1')
      assert.match(errors, /^balsa: .*archive in s3:\/\/bucket\/archive.*balsa archive start`\.\n$/)
    })
  })
