import assert from 'node:assert/strict'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { BalsaClient } from '../../../src/client/client.ts'
import { unaryCall } from '../../../src/client/network/unary-call.ts'
import { archiveOf, followStatusOf } from '../../../src/health/progress.ts'
import { accessChange, toAccessChange } from '../../../src/wire/access/access-control.ts'
import { kvMethods } from '../../../src/wire/services.ts'
import { allFeatures, LiveCluster, type Settings, startLiveNode } from '../../support/live-cluster.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { until } from '../../support/until.ts'
import { balsa as runBalsa } from '../support/balsa.ts'
import { fakeWorld } from '../support/fake-context.ts'

const OVER_QUOTA = {
  code: 'RESOURCE_EXHAUSTED',
  reason: 'QUOTA_EXCEEDED',
  outcomeUnknown: false,
}

/** Runs a command, and returns its exit code followed by its output. */
async function balsa(
  endpoint: string | undefined,
  line: string,
  env: Record<string, string> = {},
): Promise<string> {
  const world = fakeWorld({ env, connect: (options) => Promise.resolve(new BalsaClient(options)) })
  const connection = endpoint === undefined ? [] : ['--endpoints', endpoint, '--timeout', '30s']
  const code = await world.run(...connection, ...line.split(' '))
  return `${code} ${world.stdout.text}${world.stderr.text}`.replace(/\s+/g, ' ').trim()
}

/** A single-node cluster. */
async function start(settings: Settings = {}) {
  const log: string[] = []
  const node = await startLiveNode(settings, { write: (line) => void log.push(line) })
  await allFeatures([node])
  const address = node.clientAddress
  const client = new BalsaClient({ endpoints: [address], timeoutMs: 30_000 })
  return {
    address,
    client,
    log,
    run: (line: string, env?: Record<string, string>) => balsa(address, line, env),
    metrics: async () => (await fetch(`http://${address}/metrics`)).text(),
    /** Each quota as `prefix keys/maxKeys`. */
    async quotas(env?: Record<string, string>): Promise<string[]> {
      const { quotas } = JSON.parse((await balsa(address, 'quota ls --json', env)).slice(2)) as {
        quotas: { prefix: string; keys: number; maxKeys: number }[]
      }
      return quotas.map(({ prefix, keys, maxKeys }) => `${prefix} ${keys}/${maxKeys}`)
    },
    async [Symbol.asyncDispose]() {
      await client.close()
      await node.stop()
    },
  }
}

async function restore(source: string, flags = ''): ReturnType<typeof start> {
  const dir = join(temporaryDirectory(), 'new')
  assert.match(
    await balsa(undefined, `restore ${source} --dir ${dir} --nodes 1 --cluster-name new${flags}`),
    /^0/,
  )
  return start({ data: join(dir, 'n1'), clusterName: 'new' })
}

describe('balsa quota', () => {
  it('sets, lists and removes a quota that every API observes', async () => {
    await using site = await start()
    await site.client.put('team/1', 'abcd')
    assert.equal(
      await site.run('quota set team/ --bytes 1KiB --keys 1'),
      '0 Set the quota on "team/": 100% used.',
    )
    assert.match(await site.run('quota ls'), /team\/ 10 B of 1(\.00)? KiB 1 of 1 100% enforce/)
    assert.doesNotMatch(await site.run('status'), /quota/)
    await assert.rejects(site.client.put('team/2', 'x'), OVER_QUOTA)
    assert.match(await site.run('status'), /^0 .*A quota is rejecting writes/)
    assert.match(await site.run('put team/2 x'), /^3 .*"team\/" is limited to 1 key.*balsa quota ls/)
    const body = JSON.stringify({ key: btoa('team/2'), value: '' })
    const etcd = await fetch(`http://${site.address}/v3/kv/put`, { method: 'POST', body })
    assert.match(await etcd.text(), /"code":8.*is limited to 1 key|is limited to 1 key.*"code":8/)
    const metrics = await site.metrics()
    assert.match(metrics, /^balsa_quota_max_used_ratio 1$/m)
    assert.match(metrics, /^balsa_quota_exceeded_total{result="rejected"} 3$/m)
    assert.doesNotMatch(metrics, /team/)
    assert.match(await site.run('quota set team/'), /^2 .*--bytes, --keys or both/)
    assert.match(await site.run('quota set team/ --bytes lots'), /^2 .*not a valid size/)
    assert.match(await site.run('quota rm other/'), /^2 .*no quota on prefix "other\/"/)
    assert.match(await site.run('quota rm team/'), /^0 Removed/)
    await site.client.put('team/2', 'x')
  })

  it('only logs with --log-only, and labels prefixes on request', async () => {
    await using site = await start({ metricsPrefixes: 'on' })
    assert.match(await site.run('log-level warn'), /^0\b/)
    assert.match(await site.run('quota set a/ --keys 1 --log-only'), /^0\b/)
    for (const key of ['a/1', 'a/2', 'a/3']) {
      await site.client.put(key, '')
      await site.metrics()
    }
    assert.match(await site.metrics(), /^balsa_quota_used_ratio{prefix="a\/"} 3$/m)
    assert.match(await site.metrics(), /^balsa_quota_exceeded_total{result="logged"} 2$/m)
    assert.equal(site.log.filter((line) => /a\/.*log-only quota/.test(line)).length, 1)
  })

  it('needs root to change quotas, and shows users only theirs', async () => {
    await using site = await start()
    const quota = { prefix: Buffer.from('a/'), maxBytes: 0, maxKeys: 1, mode: 'enforce' } as const
    const changeRights = {
      path: kvMethods.ChangeRights.path,
      requestSerialize: accessChange.encode,
      responseDeserialize: () => undefined,
    }
    await assert.rejects(
      unaryCall(site.address, changeRights, toAccessChange({ action: 'setQuota', quota }), 30_000),
      {
        code: 'PERMISSION_DENIED',
      },
    )
    for (const user of ['root', 'web'])
      await site.client.changeAccessControl({ action: 'addUser', user, password: 'long-password' })
    for (const line of ['role add web', 'role grant web read a/ --prefix', 'user grant web web'])
      assert.match(await site.run(line), /^0/)
    await site.client.changeAccessControl({ action: 'enable' })
    const [root, web] = ['root', 'web'].map((user) => ({ BALSA_USER: `${user}:long-password` }))
    for (const prefix of ['a/', 'b/'])
      assert.match(await site.run(`quota set ${prefix} --keys 1`, root), /^0/)
    assert.match(await site.run('quota rm a/', web), /needs the root role/)
    assert.match(await site.run('quota ls'), /authentication required/)
    assert.deepEqual(await site.quotas(web), ['a/ 0/1'])
  })

  it('works through any node, and rejects concurrent writes with a known outcome', async () => {
    await using cluster = await LiveCluster.start(temporaryDirectory(), 3, 'quota')
    await allFeatures(cluster.nodes)
    for (const address of cluster.addresses)
      assert.match(await balsa(address, 'quota set a/ --keys 5'), /^0 .*0% used/)
    const { client } = cluster
    await client.put('warm', 'up')
    const writes = await Promise.allSettled(
      Array.from({ length: 30 }, (_, i) => client.put(`a/${i}`, '', { fast: true })),
    )
    const errors = writes.flatMap((write) => (write.status === 'rejected' ? [write.reason as Error] : []))
    assert.equal(errors.length, 25)
    for (const error of errors) await assert.rejects(Promise.reject(error), OVER_QUOTA)
    assert.ok((await client.status()).nodes.every(({ fastWrites }) => fastWrites?.pending === 0))
  })
})

describe('quotas', () => {
  it('survive a restore from a backup file and from an archive', async () => {
    await using site = await start()
    const [file, archive] = [join(temporaryDirectory(), 'backup'), temporaryDirectory()]
    assert.match(await site.run('quota set a/ --keys 1'), /^0\b/)
    await site.client.put('a/1', '')
    assert.equal((await runBalsa('backup', file, '--endpoints', site.address)).exitCode, 0)
    assert.match(await site.run(`archive start ${archive}`), /^0/)
    const archived = (to: number) =>
      until('the archive', async () => {
        const status = archiveOf(await site.client.status())
        return status && status.baseAtMs > 0 && status.behindMs === 0 && status.revision >= to
      })
    await archived(0)
    await site.client.put('b/1', '')
    await site.client.put('b/2', '')
    assert.match(await site.run('quota set b/ --keys 1'), /^0\b/)
    await archived((await site.client.put('a/1', 'last')).revision)

    await using fromFile = await restore(file)
    assert.deepEqual(await fromFile.quotas(), ['a/ 1/1'])
    await assert.rejects(fromFile.client.put('a/2', ''), OVER_QUOTA)
    await using fromArchive = await restore(archive)
    assert.deepEqual(await fromArchive.quotas(), ['a/ 1/1', 'b/ 2/1'])
    await assert.rejects(fromArchive.client.put('b/3', ''), OVER_QUOTA)
  })

  for (const [flags, expected] of [
    ['', ['a 2/9', 'a/x/ 2/1', 'b/ 0/1']],
    [' --prefix a/', ['a 2/9', 'a/x/ 2/1']],
  ] as const) {
    it(`survive the promotion of a standby${flags}`, async () => {
      await using east = await start({ clusterName: 'east' })
      await using west = await start({ clusterName: 'west' })
      for (const key of ['a/x/1', 'a/x/2']) await east.client.put(key, '')
      for (const line of ['a --keys 9', 'a/x/ --keys 1', 'b/ --keys 1'])
        assert.match(await east.run(`quota set ${line}`), /^0\b/)
      assert.match(await west.run(`follow ${east.address}${flags}`), /^0/)
      const { revision } = await east.client.put('a/x/1', '')
      await until('the standby', async () => {
        const status = followStatusOf(await west.client.status())
        return status && !status.copying && status.revision >= revision && (await west.quotas()).length > 0
      })
      assert.match(await west.run('follow --promote'), /^0/)
      assert.deepEqual(await west.quotas(), expected)
      await assert.rejects(west.client.put('a/x/3', ''), OVER_QUOTA)
    })
  }
})
