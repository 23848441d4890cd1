import assert from 'node:assert/strict'
import { open, readdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { status } from '@grpc/grpc-js'
import { SpaceProbe } from '../../../src/storage/disk-space.ts'
import { type EtcdSnapshot, readEtcdSnapshot } from '../../../src/backup/etcd-snapshot/reader.ts'
import { balsa, balsaOk } from '../../cli/support/balsa.ts'
import { PlainClient } from '../../requests/support/plain-client.ts'
import { allFeatures, peersOf, launchMember, startLiveNode } from '../../support/live-cluster.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { until } from '../../support/until.ts'
import { byGrpc, ETCD_PROTOS } from './support/etcd-client.ts'

async function save(address: string, headers: Record<string, string> = {}): Promise<Buffer> {
  const client = new PlainClient(address, ETCD_PROTOS, 'etcdserverpb.Maintenance', headers)
  try {
    const responses = await client.responses('Snapshot', {})
    return Buffer.concat(responses.map(({ blob }) => Buffer.from(blob as string, 'base64')))
  } finally {
    client.close()
  }
}

async function contentsOf(path: string): Promise<EtcdSnapshot> {
  await using file = await open(path)
  return await readEtcdSnapshot(file, path, () => {})
}

describe('a snapshot for etcd', () => {
  it('is root-only, and is the same from a node, its directory and its backup', async () => {
    const dir = temporaryDirectory()
    const data = join(dir, 'data')
    const path = join(dir, 'db')
    const convert = async (...flags: readonly string[]): Promise<string> => {
      const { exitCode, errors } = await balsa('backup', path, '--force', '--format', 'etcd', ...flags)
      assert.equal(exitCode, 0, errors)
      return errors
    }
    let saved: Buffer
    {
      await using node = await startLiveNode({ data })
      await allFeatures([node])
      const address = node.clientAddress
      using ask = byGrpc(address)
      await ask('Lease.LeaseGrant', { ID: '7', TTL: '3600' })
      await ask('KV.Put', { key: btoa('a'), value: btoa('1'), lease: '7' })
      assert.equal(await convert('--endpoints', address), '')
      assert.deepEqual(await readFile(path), await save(address))

      for (const name of ['root', 'ann']) await ask('Auth.UserAdd', { name, password: 'secret' })
      await ask('Auth.UserAdd', { name: 'moved', options: { no_password: true } })
      await ask('Auth.UserGrantRole', { user: 'root', role: 'root' })
      await ask('Auth.AuthEnable', {})
      const saveAs = async (name: string): Promise<Buffer> => {
        const { token } = (await ask('Auth.Authenticate', { name, password: 'secret' })) as { token: string }
        return save(address, { token })
      }
      await assert.rejects(save(address), { code: status.INVALID_ARGUMENT })
      await assert.rejects(saveAs('ann'), { code: status.PERMISSION_DENIED })
      saved = await saveAs('root')
    }
    const backup = join(dir, 'backup')
    await balsaOk('backup', backup, '--data', data)
    for (const source of [`--data=${data}`, `--from=${backup}`]) {
      assert.match(await convert(source), /cannot verify Balsa's passwords/)
      assert.deepEqual(await readFile(path), saved)
    }
    const { revision, leases, users, authEnabled } = await contentsOf(path)
    assert.deepEqual([revision, leases, authEnabled], [2, [{ id: 7n, ttlSeconds: 3600 }], true])
    assert.deepEqual(
      users.map(({ name, roles }) => [name, ...roles]),
      [['ann'], ['moved'], ['root', 'root']],
    )
    assert.ok(!users.some(({ options }) => options?.noPassword), 'etcd would never take their passwords')
    await convert('--from', backup, '--disable-auth')
    assert.equal((await contentsOf(path)).authEnabled, false)
  })

  it('is refused by a node that is low on space, which keeps running', async (t) => {
    await using node = await startLiveNode({ minFreeBytes: '1000000' })
    await allFeatures([node])
    t.mock.method(SpaceProbe.prototype, 'space', () => Promise.resolve({ freeBytes: 2e6, totalBytes: 1e9 }))
    // More than the limit on concurrent snapshots, to check that a failed one releases its slot.
    for (let i = 0; i < 3; i++)
      await assert.rejects(save(node.clientAddress), {
        code: status.RESOURCE_EXHAUSTED,
        details: /does not have enough free space/,
      })
  })

  it('is available from every node, even the last one left', async () => {
    const peers = await peersOf(2)
    const [one, two] = ['n1', 'n2'].map((id) => ({
      id,
      dir: temporaryDirectory(),
      peers,
      clusterName: 'pair',
    }))
    const hasWrite = async (address: string): Promise<boolean> =>
      (await save(address)).includes('acknowledged')
    {
      await using first = await launchMember(one!)
      await using second = await launchMember(two!)
      await allFeatures([first, second])
      await balsaOk('put', 'key', 'acknowledged', '--endpoints', first.clientAddress)
      // On a busy machine, an election may interrupt this.
      for (const { clientAddress } of [first, second])
        await until('a snapshot with the write', () => hasWrite(clientAddress).catch(() => false))
    }
    await using last = await launchMember(one!)
    assert.ok(await hasWrite(last.clientAddress))
  })

  it('leaves no file behind if the flags or the backup are invalid', async () => {
    const dir = temporaryDirectory()
    await writeFile(join(dir, 'other'), 'This is not a backup of anything.')
    const command = ['backup', join(dir, 'db'), '--from', join(dir, 'other')]
    assert.match((await balsa(...command)).errors, /--from requires --format etcd/)
    assert.equal((await balsa(...command, '--format', 'etcd')).exitCode, 4)
    assert.deepEqual(await readdir(dir), ['other'])
  })
})
