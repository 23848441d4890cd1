import assert from 'node:assert/strict'
import { openStore } from '../../../src/backup/archive/stores/open.ts'
import { STORE_CONTRACT } from '../../../test/backup/archive/store-contract.ts'
import type { Checks, Suite } from '../suite.ts'
import { checkArchive } from './scenario.ts'
import { Minio, type S3Server, SeaweedFs } from './s3-servers.ts'

// Each server runs with and without encryption, and with static and expiring keys. Between them, the two cover all
// four combinations.

export const minio: Suite = {
  name: 'minio',
  needs: 'MinIO, or micromamba',
  async run(checks) {
    await using server = await Minio.install()
    await server.start()
    await checkStore(checks, server)
    await checkArchive(checks, server, { bucket: 'plain' })
    await checkArchive(checks, server, {
      bucket: 'locked',
      isEncrypted: true,
      keysExpire: true,
      isLocked: true,
    })
  },
}

export const seaweedfs: Suite = {
  name: 'seaweedfs',
  needs: 'SeaweedFS, or micromamba',
  async run(checks) {
    await using server = await SeaweedFs.install()
    await server.start()
    await checkStore(checks, server)
    await checkArchive(checks, server, { bucket: 'plain', keysExpire: true })
    await checkArchive(checks, server, { bucket: 'encrypted', isEncrypted: true })
  },
}

async function checkStore(checks: Checks, server: S3Server): Promise<void> {
  const { env } = server
  await server.createBucket('balsa')
  for (const [name, check] of Object.entries(STORE_CONTRACT))
    await checks.check(name, async () => check(await openStore(`s3://balsa/${name}`, { env })))
  await checks.check('lists more than a page', async () => {
    const store = await openStore('s3://balsa', { env })
    const names = Array.from({ length: 260 }, (_, i) => `many/${100 + i}`)
    for (const name of names) await store.put(name, [])
    assert.deepEqual(
      (await store.list('many')).map(({ name }) => name),
      names,
    )
  })
  await checks.check('explains a wrong key and a missing bucket', async () => {
    const stranger = await openStore('s3://balsa', { env: { ...env, AWS_SECRET_ACCESS_KEY: 'wrong' } })
    await assert.rejects(stranger.directories(), /Check the credentials/)
    await assert.rejects((await openStore('s3://missing', { env })).directories(), /Create the bucket/)
  })
}
