import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { DIRECTORY_WITHOUT_SEGMENTS, FORMAT_VERSION } from '../../src/storage/identity.ts'
import { balsa } from '../cli/support/balsa.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { recorded, unpackDirectory } from './recording.ts'
import { putOnce, withNode } from './small-cluster.ts'

// If this fails, this version cannot use the data of an earlier version with the same format.
for (const format of [DIRECTORY_WITHOUT_SEGMENTS, FORMAT_VERSION])
  describe(`the recorded data directory of format ${format}`, () => {
    it('is intact, and a node started on it has all the data and keeps working', async () => {
      const parent = temporaryDirectory()
      const directory = join(parent, 'n1')
      unpackDirectory(format, directory)
      const checked = await balsa('recover', '--data', directory)
      assert.match(checked.text, /No damage found/, checked.errors)

      await withNode(directory, async (client, node) => {
        const city = (await client.get('city'))!
        assert.deepEqual([city.text(), city.version], ['Oslo', 4])
        const cities = []
        for (let revision = city.createRevision; revision < city.createRevision + 3; revision++)
          cities.push((await client.get('city', { revision }))?.text())
        assert.deepEqual(cities, ['London', 'Paris', 'Rome'])
        assert.equal(await client.get('gone'), undefined)
        assert.equal((await client.get('gone', { revision: city.createRevision + 3 }))?.text(), 'x')
        assert.equal((await client.get('large'))?.value.length, 6000)
        assert.equal((await client.get('after/1'))?.text(), 'the checkpoint')
        assert.equal((await client.get('after/2'))?.value.length, 0)
        assert.match(`${(await client.get('leased'))?.lease}`, /^[1-9]/)
        assert.deepEqual(
          (await client.members()).map(({ id, voter }) => [id, voter]),
          [['n1', true]],
        )
        // The session remembers its write.
        const once = (await client.get('once'))!
        const session = Number((await client.get('session'))?.text())
        assert.equal(await putOnce(node, session), once.modRevision)
        assert.equal((await client.get('once'))?.version, 1)
        assert.ok((await client.put('city', 'Bern')).revision > city.modRevision)
      })
    })

    it('has a backup that can be restored', async () => {
      const parent = temporaryDirectory()
      const file = join(parent, 'backup')
      await writeFile(file, recorded(format, 'backup'))
      const verified = await balsa('backup', 'verify', file)
      assert.match(verified.text, /is intact: cluster "recorded" at revision \d+: 7 keys/, verified.errors)
      const restored = await balsa('restore', file, '--dir', join(parent, 'new'), '--nodes', '1')
      assert.equal(restored.exitCode, 0, restored.errors)
    })
  })
