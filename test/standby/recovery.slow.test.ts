import assert from 'node:assert/strict'
import { cpSync, readdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { BalsaClient } from '../../src/index.ts'
import type { FollowStatus } from '../../src/wire/recovery/follow.ts'
import { fakeWorld } from '../cli/support/fake-context.ts'
import { allFeatures, type LiveNode, startLiveNode } from '../support/live-cluster.ts'
import { reservePorts } from '../support/ports.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { until } from '../support/until.ts'

/** A single-node cluster that keeps its address across restarts. */
class Site implements AsyncDisposable {
  readonly data = join(temporaryDirectory(), 'data')
  readonly #name: string
  readonly address: string
  #node: LiveNode | undefined
  client!: BalsaClient

  private constructor(name: string, port: number) {
    this.#name = name
    this.address = `127.0.0.1:${port}`
  }

  static async start(name: string): Promise<Site> {
    const site = new Site(name, (await reservePorts(1))[0]!)
    await site.restart()
    return site
  }

  /** @param meanwhile runs while the node is down */
  async restart(meanwhile?: () => unknown): Promise<void> {
    await this[Symbol.asyncDispose]()
    await meanwhile?.()
    this.#node = await startLiveNode({ data: this.data, listen: this.address, clusterName: this.#name })
    this.client = new BalsaClient({ endpoints: [this.address], timeoutMs: 30_000 })
    await allFeatures([this.#node])
    await until('a leader', async () => (await this.client.status()).leader !== null)
  }

  /** Runs a command, and returns its exit code followed by its output. */
  async run(...args: string[]): Promise<string> {
    const world = fakeWorld({ connect: (options) => Promise.resolve(new BalsaClient(options)) })
    const code = await world.run('--endpoints', this.address, '--timeout', '30s', ...args)
    return `${code} ${world.stdout.text}${world.stderr.text}`.replace(/\s+/g, ' ')
  }

  when(holds: (status: FollowStatus) => unknown): Promise<FollowStatus> {
    let status: FollowStatus | undefined
    const look = async () =>
      (status = (await this.client.status()).nodes[0]!.follow) && Boolean(holds(status)) && status
    return until('the standby', look, { evidence: () => JSON.stringify(status) })
  }

  async reaches({ revision }: { revision: number }): Promise<void> {
    await this.when((status) => !status.copying && status.revision >= revision)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    if (this.#node === undefined) return
    await this.client.close()
    await this.#node.stop()
    this.#node = undefined
  }
}

const HOUR = { ttlMs: 3_600_000 }

function replace(path: string, by?: string): void {
  rmSync(path, { recursive: true })
  if (by !== undefined) cpSync(by, path, { recursive: true })
}

describe('a standby', { concurrency: true }, () => {
  it('stops at a source that was recreated, until an operator finds the right one', async () => {
    await using east = await Site.start('east')
    await using west = await Site.start('west')
    assert.match(await west.run('follow', east.address), /^0/)
    await west.reaches(await east.client.put('order', 'paid'))
    const saved = temporaryDirectory()
    await west.restart(async () => {
      await east.restart(() => {
        cpSync(east.data, saved, { recursive: true })
        replace(east.data)
      })
      for (const value of 'abc') await east.client.put('other', value)
      await east.client.compact(4)
    })
    await west.when(({ stopped }) => stopped)
    assert.match(await west.run('follow', east.address, '--recopy'), /^2 .*another cluster than before/)

    await east.restart(() => replace(east.data, saved))
    const next = await east.client.put('next', '')
    await west.restart()
    assert.match(await west.run('follow'), /^3 .*Stopped: the source is another cluster/)
    assert.equal((await west.client.get('order'))?.text(), 'paid')
    assert.match(await west.run('follow', east.address), /^0/)
    await west.reaches(next)
  })

  it('compares all keys of a source without an identity', async () => {
    await using east = await Site.start('east')
    await using west = await Site.start('west')
    await east.client.putMany(Array.from({ length: 1500 }, (_, i) => [`a/${i}`, ''] as const))
    const earlier = temporaryDirectory()
    await east.restart(() => cpSync(east.data, earlier, { recursive: true }))
    assert.match(await west.run('follow', `etcd://${east.address}`), /^0/)
    await west.reaches(await east.client.put('z/lost', ''))
    await west.restart(async () => {
      await east.restart(() => replace(east.data, earlier))
      for (const key of ['z/new', 'z/newer']) await east.client.put(key, '')
    })
    assert.match((await west.when(({ stopped }) => stopped)).error, /has other keys at revision 3/)

    await east.client.compact(4)
    assert.match(await west.run('follow', `etcd://${east.address}`, '--recopy'), /^0/)
    await west.when(({ error }) => error.includes('has another history'))
    assert.ok(await west.client.get('z/lost'))
  })

  it('needs permission to copy such a source again', async () => {
    await using east = await Site.start('east')
    await using west = await Site.start('west')
    const source = `etcd://${east.address}`
    assert.match(await west.run('follow', `etcd://${west.address}`), /^2 .*is this cluster/)
    assert.match(await west.run('follow', source), /^0/)
    await west.reaches(await east.client.put('old', ''))
    await west.restart(async () => {
      await east.client.delete('old')
      await east.client.compact((await east.client.put('new', '')).revision)
    })
    assert.match((await west.when(({ stopped }) => stopped)).error, /--recopy/)
    assert.match(await west.run('follow', source), /^2 .*--recopy/)
    assert.ok(await west.client.get('old'))
    assert.match(await west.run('follow', source, '--recopy'), /^0/)
    await west.reaches(await east.client.put('newer', ''))
    assert.equal(await west.client.get('old'), undefined)
  })

  it('needs no permission if the followed keys have not changed since its compacted revision', async () => {
    await using east = await Site.start('east')
    await using west = await Site.start('west')
    const first = await east.client.put('quiet/a', '')
    assert.match(await west.run('follow', `etcd://${east.address}`, '--prefix', 'quiet/'), /^0/)
    await west.reaches(first)
    await west.restart(async () => {
      await east.client.put('busy', '')
      await east.client.compact((await east.client.put('busy', '')).revision)
    })
    assert.equal((await west.when(({ revision, stopped }) => stopped || revision === 4)).stopped, false)
    await west.reaches(await east.client.put('quiet/b', ''))
    assert.equal(await west.client.count({ prefix: 'quiet/' }), 2)
  })

  for (const [scheme, ttlMs] of [
    ['', HOUR.ttlMs],
    ['etcd://', 24 * HOUR.ttlMs],
  ] as const) {
    it(`gives ${ttlMs} ms to a lease that had expired at ${scheme}source when its change arrived`, async () => {
      await using east = await Site.start('east')
      await using west = await Site.start('west')
      assert.match(await west.run('follow', scheme + east.address), /^0/)
      await west.reaches(await east.client.put('first', ''))
      await west.restart(async () => {
        await east.client.put('session', 'older', HOUR)
        await east.client.put('session', 'newer', HOUR)
      })
      await west.reaches({ revision: 4 })
      const events = west.client
        .watch({ prefix: 'session' }, { fromRevision: 3 })
        .revisions(({ lease }) => lease?.ttlMs)
      assert.deepEqual([(await events.next()).value, (await events.next()).value], [[ttlMs], [HOUR.ttlMs]])
    })
  }
})

describe('the archive of a standby', { concurrency: true }, () => {
  it('has its users and leases at every restore point, by prefix and across a promotion', async () => {
    await using east = await Site.start('east')
    await using west = await Site.start('west')
    const target = temporaryDirectory()
    const archived = (revision: number) =>
      until('the archive', async () => {
        const { archive } = (await west.client.status()).nodes[0]!
        return archive!.baseAtMs > 0 && archive!.behindMs === 0 && archive!.revision >= revision
      })
    assert.match(await west.run('follow', east.address, '--prefix', 'in/'), /^0/)
    await west.reaches(await east.client.put('in/a', ''))
    assert.match(await west.run('archive', 'start', target, '--archive-lag', '1h'), /^0/)
    await archived(2)
    await west.reaches(await east.client.put('out', ''))
    assert.match(await west.run('role', 'add', 'early'), /^0/)
    await west.reaches(await east.client.put('in/b', '', HOUR))
    assert.match(await west.run('follow', '--promote'), /^0/)
    assert.match(await west.run('role', 'add', 'late'), /^0/)
    const { revision } = await west.client.put('in/c', '')
    assert.match(await west.run('archive', 'start', target, '--archive-lag', '100ms'), /^0/)
    await archived(revision)
    assert.match(await west.run('archive', 'verify'), /^0 .*is intact/)

    await using again = await Site.start('again')
    const restore = (at: number) =>
      again.run(
        'restore',
        target,
        '--revision',
        `${at}`,
        ...['--node', 'n1', '--members', 'n1', '--cluster-name', 'again', '--data', again.data],
      )
    const stateAt = async (at: number): Promise<unknown[]> => {
      await again.restart(async () => {
        replace(again.data)
        assert.match(await restore(at), /^0/)
      })
      assert.ok((await again.client.put('token', '')).revision > revision)
      const [{ roles }, leases] = [await again.client.accessControl(), await again.client.leases()]
      return [...roles.map(({ name }) => name), ...leases.map(({ ttlMs }) => ttlMs)]
    }
    assert.deepEqual(await stateAt(2), [])
    assert.deepEqual(await stateAt(4), ['early', HOUR.ttlMs])
    assert.deepEqual(await stateAt(revision), ['early', 'late', HOUR.ttlMs])
    await again.restart(async () => {
      replace(again.data)
      assert.match(await restore(5), /^[1-9].*never reached this cluster/)
    })
  })
})

describe('an archive', { concurrency: true }, () => {
  async function archiving(): Promise<{ site: Site; target: string; written: () => Promise<string> }> {
    const site = await Site.start('east')
    const target = temporaryDirectory()
    assert.match(await site.run('archive', 'start', target, '--archive-lag', '100ms'), /^0/)
    const written = () =>
      until('the archive', async () => {
        const { baseAtMs, behindMs, folder } = (await site.client.status()).nodes[0]!.archive!
        return baseAtMs > 0 && behindMs === 0 && join(target, folder)
      })
    await written()
    return { site, target, written }
  }

  it('is not restored past a lost user change', async () => {
    const { site, written } = await archiving()
    await using east = site
    assert.match(await east.run('role', 'add', 'lost'), /^0\b/)
    const folder = await written()
    const segments = readdirSync(folder).filter((name) => name.endsWith('.seg'))
    await east.client.put('k', '')
    await written()
    await east[Symbol.asyncDispose]()
    for (const name of segments) rmSync(join(folder, name))
    assert.match(
      await east.run('restore', folder, '--dir', temporaryDirectory()),
      /^4 .*change to users or leases is missing/,
    )
  })

  it('gets a new base if a user change is lost', async () => {
    const { site, written } = await archiving()
    await using east = site
    assert.match(await east.run('role', 'add', 'lost'), /^0\b/)
    const folder = await written()
    const named = (kind: string) => readdirSync(folder).filter((name) => name.startsWith(kind))
    for (const name of named('changes')) rmSync(join(folder, name))
    await until('a new base', () => named('base').length > 1)
    await east.client.put('k', '')
    await written()
    assert.match(await east.run('restore', folder, '--dir', temporaryDirectory()), /^0/)
  })

  it('moves to a new directory if its cluster was rolled back', async () => {
    const { site, written } = await archiving()
    await using east = site
    const earlier = temporaryDirectory()
    await east.restart(() => cpSync(east.data, earlier, { recursive: true }))
    await east.client.put('lost', '')
    const folder = await written()
    await east.restart(() => replace(east.data, earlier))
    assert.notEqual(await written(), folder)
    assert.match(await east.run('archive', 'get', '--from', folder, ''), /^0 .*lost/)
  })
})

describe('two clusters with the same name', () => {
  it('are distinguished by clients and in their status', async () => {
    await using one = await Site.start('balsa')
    await using other = await Site.start('balsa')
    const { identity } = await one.client.status()
    assert.match(identity!, /^[\da-f]{32}$/)
    assert.notEqual((await other.client.status()).identity, identity)
    await using both = new BalsaClient({ endpoints: [one.address, other.address] })
    await assert.rejects(both.get('k'), { code: 'WRONG_CLUSTER' })
    assert.deepEqual(
      (await both.status()).strayEndpoints?.map(({ endpoint }) => endpoint),
      [other.address],
    )

    await using client = new BalsaClient({ endpoints: [one.address] })
    await client.put('k', '')
    await one.restart(() => replace(one.data))
    await assert.rejects(client.get('k'), { code: 'WRONG_CLUSTER' })
  })
})
