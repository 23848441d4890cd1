import assert from 'node:assert/strict'
import { mkdirSync, readdirSync, renameSync, rmSync, symlinkSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { Archive } from '../../../src/backup/archive/archive.ts'
import { spansOf } from '../../../src/backup/archive/catalog.ts'
import { runQueued } from '../../../src/backup/archive/stores/file-queue.ts'
import { openStore } from '../../../src/backup/archive/stores/open.ts'
import type { NodeStatus } from '../../../src/client/admin/status.ts'
import { archiveOf } from '../../../src/health/progress.ts'
import { BalsaClient } from '../../../src/client/client.ts'
import { unaryCall } from '../../../src/client/network/unary-call.ts'
import { isLocalCall } from '../../../src/rpc/local-calls.ts'
import type { RevisionRecord } from '../../../src/wire/recovery/revision-record.ts'
import { accessTable } from '../../../src/wire/access/access-control.ts'
import { futureRevision } from '../../../src/wire/keys/reads.ts'
import { setArchiveMethod } from '../../../src/wire/services.ts'
import { fakeWorld } from '../../cli/support/fake-context.ts'
import {
  allFeatures,
  LiveCluster,
  type LiveNode,
  type Settings,
  startLiveNode,
} from '../../support/live-cluster.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { until } from '../../support/until.ts'

/** Runs a command, and returns its exit code followed by its output. */
async function balsa(endpoint: string, ...args: string[]): Promise<string> {
  const world = fakeWorld({
    connect(options) {
      const client = new BalsaClient(options)
      const status = client.status.bind(client)
      // A busy machine must not make the node seem unreachable.
      return Promise.resolve(Object.assign(client, { status: () => status({ timeoutMs: 30_000 }) }))
    },
  })
  const code = await world.run('--endpoints', endpoint, '--timeout', '30s', ...args)
  return `${code} ${world.stdout.text}${world.stderr.text}`.replace(/\s+/g, ' ')
}

/** A target behind a symlink, so that it can be made unavailable atomically. */
class Target {
  readonly #root = temporaryDirectory()
  readonly path = join(this.#root, 'link')

  constructor() {
    for (const name of ['first', 'empty']) mkdirSync(join(this.#root, name))
    writeFileSync(join(this.#root, 'away'), '')
    this.become('first')
  }

  become(name: 'away' | 'empty' | 'first'): void {
    symlinkSync(name, `${this.path}.new`)
    renameSync(`${this.path}.new`, this.path)
  }
}

type ArchiveStatus = NonNullable<NodeStatus['archive']>

function statusWhen(client: BalsaClient, holds: (status: ArchiveStatus) => boolean): Promise<ArchiveStatus> {
  let status: ArchiveStatus | undefined
  const look = async () => (status = archiveOf(await client.status())) && holds(status) && status
  return until('the archive', look, { evidence: () => JSON.stringify(status) })
}

async function caughtUp(client: BalsaClient, to = 0): Promise<Archive> {
  const { location, folder } = await statusWhen(
    client,
    ({ baseAtMs, behindMs, error, revision }) =>
      baseAtMs > 0 && behindMs === 0 && error === '' && revision >= to,
  )
  return new Archive(await openStore(location), folder)
}

async function archived(client: BalsaClient, from: number, to: number): Promise<RevisionRecord[]> {
  const records: RevisionRecord[] = []
  for await (const record of (await caughtUp(client, to)).records(from, to)) records.push(record)
  return records
}

const keysIn = (records: readonly RevisionRecord[]): string[] =>
  records.flatMap(({ changes }) => changes.map(({ key }) => Buffer.from(key).toString()))

describe('archiving on a single node', () => {
  const data = temporaryDirectory()
  const target = new Target()
  let node: LiveNode
  let client: BalsaClient
  const run = (...args: string[]) => balsa(node.clientAddress, ...args)
  const put = async (key: string, value = 'v') => (await client.put(key, value)).revision
  const log: string[] = []
  async function start(settings: Settings = {}): Promise<void> {
    node = await startLiveNode({ data, ...settings }, { write: (line) => void log.push(line) })
    client = new BalsaClient({ endpoints: [node.clientAddress], timeoutMs: 30_000 })
    await allFeatures([node])
  }
  async function stop(): Promise<void> {
    await client.close()
    await node.stop()
  }
  before(() => start())
  after(stop)

  it('does not start with an unusable target', async () => {
    target.become('away')
    assert.match(
      await run('archive', 'start', target.path),
      /^2 .*nothing was changed.*Part of the path is a file/,
    )
    assert.match(await run('archive', 'start', join(data, 'copy')), /^2 .*inside the data directory/)
    assert.match(await run('archive', 'start', ''), /^2 .*<target> is empty/)
    assert.match(await run('archive', 'status'), /^3 Archiving is off/)
    target.become('first')
  })

  it('starts with a base, and keeps its directory when a setting changes', async () => {
    await put('before')
    assert.match(await run('archive', 'start', target.path, '--archive-lag', '100ms'), /^0 .*100ms.*30d/)
    await caughtUp(client)
    assert.match(await run('archive', 'start', target.path, '--keep', '7d'), /^0 .*100ms.*7d/)
    assert.match(await run('archive', 'start', temporaryDirectory()), /^2 .*archive stop` first/)
    const { folder } = await caughtUp(client)
    assert.deepEqual(
      readdirSync(target.path).filter((name) => !name.startsWith('.')),
      [folder],
    )
    assert.match(await run('archive', 'status'), /^0 .*is up to date/)
  })

  it('reports an unavailable target, and loses nothing across a restart during the outage', async () => {
    target.become('away')
    const first = await put('a')
    await client.put('leased', 'v', { ttlMs: 600_000 })
    await client.delete('leased')
    await stop()
    await start()
    await statusWhen(client, ({ error }) => error.includes('Cannot use the directory'))
    assert.match(await run('archive', 'status'), /^3 .*cannot be written, and is .* behind/)
    assert.match(await run('status'), /^0 .*cannot be written/)
    assert.match(
      await (await fetch(`http://${node.clientAddress}/metrics`)).text(),
      /^balsa_archive_failing 1$/m,
    )
    target.become('first')
    const records = await archived(client, first - 1, await put('b'))
    assert.deepEqual(keysIn(records), ['a', 'leased', 'leased', 'b'])
    assert.ok(records.every(({ timeMs }) => timeMs !== undefined))
    assert.equal(records[1]!.leases[0]!.ttlMs, 600_000)
  })

  it('writes a large revision in parts', async () => {
    const keys = ['p', 'q', 'r', 's', 't']
    const { revision } = await client.putMany(keys.map((key) => [key, 'v'.repeat(150_000)] as const))
    const records = await archived(client, revision - 1, revision)
    assert.deepEqual(keysIn(records), keys)
    assert.deepEqual(
      records.map(({ offset, more }) => `${offset} ${more}`),
      ['0 true', '2 true', '4 false'],
    )
  })

  it('prevents the cluster from becoming a standby, whose changes would not match its base', async () => {
    assert.match(await run('follow', node.clientAddress), /^2 .*must start following before it archives/)
  })

  it('archives changes before a client compacts them, and refuses compaction while the target is unavailable', async () => {
    await run('archive', 'start', target.path, '--archive-lag', '1h')
    await caughtUp(client)
    const first = await put('brief')
    await client.delete('brief')
    await client.compact(first + 1)
    assert.deepEqual(keysIn(await archived(client, first - 1, first + 1)), ['brief', 'brief'])

    target.become('away')
    await put('waiting')
    const revision = await put('waiting')
    await assert.rejects(client.compact(revision), { reason: 'NOT_ARCHIVED' })
    const byEtcd = () =>
      fetch(`http://${node.clientAddress}/v3/kv/compaction`, {
        method: 'POST',
        body: JSON.stringify({ revision }),
      })
    assert.match(await (await byEtcd()).text(), /the archive still needs this history/)
    target.become('first')
    assert.equal((await byEtcd()).status, 200)
    await run('archive', 'start', target.path, '--archive-lag', '100ms')
    assert.deepEqual(keysIn(await archived(client, first + 1, revision)), ['waiting', 'waiting'])
  })

  it('archives a revision that was still being written when its compaction arrived', async () => {
    await run('archive', 'start', target.path, '--archive-lag', '1h')
    await caughtUp(client)
    const first = await put('racing')
    await client.compact(first)
    await Promise.all([put('racing'), put('racing'), client.compact(first + 2)])
    await assert.rejects(client.compact(first + 3), {
      name: 'InvalidArgumentError',
      reason: 'FUTURE_REVISION',
      message: `compact ${first + 3}: ${futureRevision(first + 3, first + 2)}`,
    })
    await run('archive', 'start', target.path, '--archive-lag', '100ms')
    assert.deepEqual(keysIn(await archived(client, first, first + 2)), ['racing', 'racing'])
  })

  it('reports a hung target, even though no call fails', async () => {
    await run('log-level', 'error')
    let release = (): void => {}
    const hanging = runQueued(target.path, () => new Promise<void>((resolve) => (release = resolve)))
    await put('hung')
    try {
      await until('the log to tell', () => log.some((line) => line.includes('archiving is falling behind')))
      assert.match(await run('archive', 'status'), /^3 .* behind/)
    } finally {
      release()
    }
    await hanging
    await caughtUp(client)
  })

  it('reports the revisions compacted for lack of space, and resumes from a new base', async () => {
    await stop()
    target.become('away')
    await start({ maxHistoryBytes: '1MiB', autoCompaction: 'off' })
    const lost = await put('lost', 'v'.repeat(1_200_000))
    await put('lost', 'w'.repeat(1_200_000))
    const kept = await put('lost')
    await client.compact(kept)
    await stop()
    target.become('first')
    await start()
    await caughtUp(client, kept)
    assert.match(await run('archive', 'status'), new RegExp(`Revisions ${lost} to ${kept - 1} are missing`))
  })

  it('archives changes that exceed twice the history limit before they are compacted', async () => {
    await stop()
    await start({ maxHistoryBytes: '1MiB' })
    await run('archive', 'start', target.path, '--archive-lag', '1h')
    const first = await put('large', 'u'.repeat(1_200_000))
    for (const letter of 'vw') await put('large', letter.repeat(1_200_000))
    const last = await put('large')
    await until('a compaction', async () => (await client.status()).nodes[0]!.compactedRevision! >= first)
    await run('archive', 'start', target.path, '--archive-lag', '100ms')
    assert.equal(keysIn(await archived(client, first - 1, last)).length, 4)
    await stop()
    await start()
  })

  it('starts over when the target is emptied', async () => {
    const archive = await caughtUp(client)
    target.become('away')
    const revision = await put('c')
    await statusWhen(client, ({ error }) => error !== '')
    target.become('empty')
    await until('a new base', async () => spansOf(await archive.catalog()).at(-1)?.last === revision)
  })

  it('writes a new base when it finds a damaged segment', async () => {
    for (const key of ['m', 'n']) await caughtUp(client, await put(key))
    const archive = await caughtUp(client)
    const { segments } = await archive.catalog()
    const paths = segments.map(({ name }) => join(target.path, name))
    truncateSync(paths.at(-1)!, 40)
    // Segments are read when they are merged, once their minute is over.
    const aged = paths.map((path) => path.replace(/-\d{13}-/, '-1700000000000-'))
    await runQueued(target.path, async () => paths.forEach((path, i) => renameSync(path, aged[i]!)))
    await until(
      'a new base',
      async () => (await archive.catalog()).bases.at(-1)!.revision === segments.at(-1)!.last,
    )
    await statusWhen(client, ({ error }) => error.includes('is damaged'))
    assert.match(await run('archive', 'verify', '--revision', `${segments.at(-1)!.last}`), /^0 /)
    rmSync(aged.at(-1)!)
  })

  it('records users and permissions, and can be stopped only by root', async () => {
    const from = await put('d')
    for (const line of ['user add root long-password', 'user add web long-password', 'auth enable'])
      assert.match(await run(...line.split(' ')), /^0/)
    const as = (user: string, ...args: string[]) => run('--user', `${user}:long-password`, ...args)
    assert.match(await as('root', 'put', 'e', 'v'), /^0/)
    const records = await archived(client, from, from + 1)
    // The node may register its key for tokens at any point after the first user.
    assert.equal(accessTable.decode(records.findLast(({ rights }) => rights)!.rights!).users.length, 2)
    assert.equal(records.findLast(({ changes }) => changes.length > 0)!.user, 'root')
    assert.match(await as('web', 'archive', 'stop'), /^[1-9].*needs the root role/)
    assert.match(await as('root', 'archive', 'stop'), new RegExp(`^0 Stopped.*ends at revision ${from + 1}`))
    assert.match(await run('archive', 'status'), /^3 Archiving is off/)
  })
})

describe('archiving in a cluster', () => {
  it('can be started through a follower but not from a web page, and survives a leader failure', async () => {
    await using cluster = await LiveCluster.start(temporaryDirectory(), 3, 'archived')
    const { client, nodes, addresses } = cluster
    await allFeatures(nodes)
    const target = new Target()
    const request = { location: target.path, lagMs: 100, keepMs: 0 }
    for (const address of addresses) {
      const asked = unaryCall(address, setArchiveMethod, request, 30_000, {
        headers: { origin: 'http://localhost' },
      })
      await assert.rejects(asked, { code: 'PERMISSION_DENIED' })
    }
    const leader = async () =>
      Number((await until('a leader', async () => (await client.status()).leader ?? undefined)).slice(1)) - 1
    // On a busy machine, an election may interrupt this.
    await until('the start', async () =>
      unaryCall(addresses[((await leader()) + 1) % 3]!, setArchiveMethod, request, 30_000).catch(() => false),
    )
    await caughtUp(client)
    target.become('away')
    const first = await client.put('old', 'v')
    await nodes[await leader()]!.kill()
    target.become('first')
    const last = await client.put('new', 'v')
    assert.deepEqual(keysIn(await archived(client, first.revision - 1, last.revision)), ['old', 'new'])
  })

  it('treats only callers on the same machine as local', () => {
    const isLocal = (remoteAddress: string, header = 'te') =>
      isLocalCall({ remoteAddress, localAddress: '192.0.2.1' }, new Map([[header, 'x']]))
    for (const address of ['127.0.0.1', '::1', '::ffff:127.0.0.2', '192.0.2.1'])
      assert.ok(isLocal(address), address)
    for (const address of ['192.0.2.2', '::12', '::ffff:192.0.2.127']) assert.ok(!isLocal(address), address)
    assert.ok(!isLocal('127.0.0.1', 'x-forwarded-for'))
  })
})
