import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { BalsaClient } from '../../src/index.ts'
import { balsa } from '../cli/support/balsa.ts'
import { allFeatures, startLiveNode } from '../support/live-cluster.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { until } from '../support/until.ts'

const login = { user: 'root', password: 'sesame' }
const UNPROTECTED = /the source has access control, and this cluster does not/

describe('a standby with a login for its source', () => {
  for (const scheme of ['http', 'etcd'])
    it(`copies nothing that it would expose, over ${scheme}://`, async () => {
      const followPasswordFile = join(temporaryDirectory(), 'password')
      await writeFile(followPasswordFile, login.password)
      await using source = await startLiveNode()
      await using standby = await startLiveNode({
        clusterName: 'west',
        followUser: 'root',
        followPasswordFile,
      })
      await Promise.all([allFeatures([source]), allFeatures([standby])])
      await using there = new BalsaClient({ endpoints: [source.clientAddress], login })
      await using here = new BalsaClient({ endpoints: [standby.clientAddress], login })
      for (const client of [there, here]) await client.changeAccessControl({ action: 'addUser', ...login })
      const run = (...words: string[]) =>
        balsa(...words, '--endpoints', standby.clientAddress, '--user', 'root:sesame')
      const follow = () => run('follow', `${scheme}://${source.clientAddress}`)
      const status = async () => (await here.status()).nodes[0]!.follow
      const arrives = async (key: string): Promise<void> => {
        const { revision } = await there.put(key, '')
        await until(key, () => status().then((now) => now?.copying === false && now.revision >= revision))
      }
      const isHeldBack = async (key: string): Promise<void> => {
        await there.put(key, '')
        await until('a stall', async () => UNPROTECTED.test((await status())!.error))
        assert.equal(await here.count({ key }), 0)
      }

      await there.changeAccessControl({ action: 'enable' })
      assert.match((await follow()).errors, UNPROTECTED)
      assert.ok(!(await status()))

      await there.changeAccessControl({ action: 'disable' })
      assert.equal((await follow()).exitCode, 0)
      await arrives('public')
      await arrives('watched')
      await there.changeAccessControl({ action: 'enable' })
      await isHeldBack('secret')

      await here.changeAccessControl({ action: 'enable' })
      await arrives('resumed')
      assert.match((await run('auth', 'disable')).errors, /keys to anyone.*--force/)
      assert.equal((await run('auth', 'disable', '--force')).exitCode, 0)
      await isHeldBack('later')
    })
})
