import assert from 'node:assert/strict'
import { createHash, randomBytes, randomInt } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { setTimeout } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { generateX25519Identity, identityToRecipient } from 'age-encryption'
import { findArchives, type Archive } from '../../../src/backup/archive/archive.ts'
import { spansOf } from '../../../src/backup/archive/catalog.ts'
import { mergeSegments } from '../../../src/backup/archive/maintenance.ts'
import { prune } from '../../../src/backup/archive/retention.ts'
import { openStore } from '../../../src/backup/archive/stores/open.ts'
import { systemClock } from '../../../src/common/clock.ts'
import { ClockWitness } from '../../../src/common/clock-witness.ts'
import type { BalsaClient } from '../../../src/index.ts'
import { NEWEST_LEVEL } from '../../../src/kv/feature-level.ts'
import { TestCluster } from '../../../test/support/cluster.ts'
import { LiveCluster } from '../../../test/support/live-cluster.ts'
import { run } from '../../../test/support/programs.ts'
import { temporaryDirectory } from '../../../test/support/temporary-directory.ts'
import { until } from '../../../test/support/until.ts'
import type { Checks } from '../suite.ts'
import { ExpiringKeys } from './expiring-keys.ts'
import { Load } from './load.ts'
import { envFor, type S3Server } from './s3-servers.ts'

const CLI = fileURLToPath(new URL('../../../dist/cli/main.js', import.meta.url))
const LAG_MS = 1000
const MIB = 1024 * 1024

interface Scenario {
  readonly bucket: string
  /** Encrypts the archive, and rotates its key in the middle of the run. */
  readonly isEncrypted?: boolean
  /** Nodes and commands get short-lived keys instead of a static one. */
  readonly keysExpire?: boolean
  /** The bucket has Object Lock. */
  readonly isLocked?: boolean
}

/** Writes an archive to a real S3 server under load, kills each component in turn, and then restores it. */
export async function checkArchive(checks: Checks, server: S3Server, scenario: Scenario): Promise<void> {
  const { bucket, isEncrypted = false, keysExpire = false, isLocked = false } = scenario
  const title = [
    isEncrypted ? 'encrypted' : 'unencrypted',
    keysExpire ? 'expiring keys' : 'a static key',
    ...(isLocked ? ['Object Lock'] : []),
  ]
  console.log(`---- ${title.join(', ')}`)
  await server.createBucket(bucket, isLocked)
  using keys = keysExpire ? await ExpiringKeys.start(server) : undefined
  const { env } = keys ?? server
  const url = `s3://${bucket}/archive`
  const balsa = (...args: string[]) => run(process.execPath, [CLI, ...args], { env })

  await using cluster = await TestCluster.create()
  for (const node of cluster.nodes) node.start({}, { env })
  await cluster.leader()
  await cluster.until('all features', async () =>
    (await cluster.statuses()).every(({ featureLevel }) => featureLevel === NEWEST_LEVEL),
  )
  const client = cluster.client({ timeoutMs: 60_000 })
  // Too much for one part of an upload, even after compression.
  for (let i = 0; i < 18; i++) await client.put(`large/${i}`, randomBytes(MIB / 2))
  await using load = new Load(client)
  const endpoints = cluster.nodes.map(({ clientAddress }) => clientAddress).join()
  const start = (...flags: string[]) =>
    balsa('archive', 'start', url, '--archive-lag', `${LAG_MS}ms`, '--endpoints', endpoints, ...flags)
  const [oldKey, newKey] = [await createAgeKey(), await createAgeKey()]
  const started = await start(...(isEncrypted ? oldKey.encryptTo : []))
  // The checks' own requests bypass the expiring keys, so that only the nodes' requests count as renewals.
  const store = await openStore(url, { env: server.env })
  const archive = await cluster.until('the first base', async () => (await findArchives(store))[0])
  const startedAt = Date.now()
  // The leader merges segments too, after each full minute, and may leave none for the check below.
  let maxSegments = 0
  const caughtUp = async (): Promise<number> => {
    const lagMs = await lagOf(client, archive)
    maxSegments = Math.max(maxSegments, (await archive.catalog()).segments.length)
    return lagMs
  }

  await checks.check('names its endpoint and the source of its credentials', () => {
    assert.ok(started.includes((keys ?? server).url), started)
    assert.match(started, keysExpire ? /container/ : /environment/)
  })
  await checks.check('uploads a large base in parts', async () => {
    const { name } = (await archive.catalog()).bases[0]!
    const { headers } = await server.send('HEAD', `${bucket}/archive/${name}`)
    assert.match(headers.get('etag') ?? '', /-2"$/)
    if (isLocked) assert.equal(headers.get('x-amz-object-lock-mode'), 'COMPLIANCE')
  })
  await checks.check('stays within its lag limit', async () => {
    // A busy machine can delay any single write, so this requires three on time in a row.
    const lags: number[] = []
    while (lags.length < 3 || Math.max(...lags.slice(-3)) > LAG_MS) {
      assert.ok(lags.length < 30, `writes took ${lags.join(', ')} ms`)
      lags.push(await caughtUp())
    }
    console.log(`      ${lags.join(', ')} ms, of ${LAG_MS} promised`)
  })
  // The leader is killed right afterward, so it may be its successor that writes the base for the new key.
  if (isEncrypted) await start(...newKey.encryptTo)
  for (const victim of ['the leader', 'a follower']) {
    await checks.check(`continues when ${victim} is killed`, async () => {
      await setTimeout(randomInt(LAG_MS))
      const leader = await cluster.leader()
      const node = victim === 'the leader' ? leader : cluster.othersThan(leader.id)[randomInt(2)]!
      await node.kill()
      await caughtUp()
      node.start({}, { env })
      await cluster.until(`${node.id} to serve`, async () =>
        (await cluster.statuses()).some(({ id, health }) => id === node.id && health === 'serving'),
      )
    })
  }
  if (isEncrypted)
    await checks.check('writes a new base after the key is rotated', () =>
      cluster.until('a second base', async () => (await archive.catalog()).bases.length > 1),
    )
  await checks.check('reports that the S3 server was killed, and catches up when it is back', async () => {
    await server.kill()
    await cluster.until('the status to report it', async () =>
      (await cluster.statuses()).some(({ archive }) => archive?.error),
    )
    await server.start()
    await caughtUp()
  })
  await load.stop()
  const ended = Date.now()
  await caughtUp()
  if (keys !== undefined) await checkRenewals(checks, keys, cluster, url)

  const spans = spansOf(await archive.catalog())
  await checks.check('has no gap', () => assert.equal(spans.length, 1))
  const { first, last } = spans[0]!
  const identities = isEncrypted ? [...oldKey.identity, ...newKey.identity] : []
  const restore = async (...flags: string[]): Promise<number> => {
    const dir = join(temporaryDirectory(), 'new')
    const into = ['--dir', dir, '--nodes', '1', '--cluster-name', 'new', '--json']
    const output = await balsa('restore', url, ...flags, ...into)
    const { revision } = (JSON.parse(output) as { archive: { revision: number } }).archive
    await using restored = await LiveCluster.start(dir, 1, 'new', { heartbeatMs: '10', electionMs: '50' })
    assert.deepEqual(await stateOf(restored.client), await stateOf(client, { revision }))
    return revision
  }
  for (const isMerged of [false, true]) {
    // Like a node, `archive` has no private key.
    if (isMerged)
      await checks.check('merges its segments', async () => {
        await mergeSegments(archive, Infinity)
        assert.ok((await archive.catalog()).segments.length < maxSegments)
      })
    const [revision, timeMs] = [randomInt(first, last + 1), randomInt(startedAt, ended)]
    const time = new Date(timeMs).toISOString()
    await Promise.all([
      checks.check(`restores revision ${revision} of ${last}`, async () =>
        assert.equal(await restore('--revision', `${revision}`, ...identities), revision),
      ),
      checks.check(`restores ${time}`, async () =>
        load.assertFits(await restore('--at', time, ...identities), timeMs),
      ),
    ])
  }
  await checks.check('passes `balsa archive verify`', () => balsa('archive', 'verify', url, ...identities))

  if (isEncrypted) {
    await checks.check('stores only encrypted objects', async () => {
      for (const { name } of await store.list(archive.folder))
        assert.ok((await buffer(store.get(name))).includes('age-encryption.org/v1\n'), name)
    })
    await checks.check('refuses a restore without the key, or with only the old one', async () => {
      for (const flags of [[], oldKey.identity])
        await assert.rejects(restore(...flags), ({ message }: Error) => {
          assert.match(message, /INVALID_ARGUMENT.*identity/)
          assert.doesNotMatch(message, /damaged/i)
          return true
        })
    })
    await checks.check('prunes the old base without a key, and then needs only the new key', async () => {
      await prune(archive, new ClockWitness(systemClock()).bounds(0), 0, 0)
      assert.equal((await archive.catalog()).bases.length, 1)
      assert.equal(await restore(...newKey.identity), last)
      await balsa('archive', 'verify', url, ...newKey.identity)
    })
  }
  if (isLocked)
    await checks.check('leaves locked versions behind delete markers', async () =>
      assert.match((await server.send('GET', `${bucket}?versions`)).text, /<DeleteMarker>/),
    )
  await checks.check('logs no credentials', () => {
    const { AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY } = server.env
    const issued =
      keys?.issued.flatMap((key) => [key.accessKeyId, key.secretAccessKey, key.sessionToken]) ?? []
    for (const secret of [AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, ...issued])
      for (const { log } of cluster.nodes) assert.ok(secret === undefined || !log.includes(secret))
  })
}

async function checkRenewals(
  checks: Checks,
  keys: ExpiringKeys,
  cluster: TestCluster,
  url: string,
): Promise<void> {
  await checks.check('renews its credentials before they expire', () => {
    console.log(
      `      wrote with ${keys.used.size} keys; ${keys.rejectedAfterMs.length} requests were rejected`,
    )
    // There were two leaders, so two keys would not prove a renewal.
    assert.ok(keys.used.size > 2)
    // A key may expire while a request is on its way, but that must not fail the archive.
    assert.deepEqual(
      keys.rejectedAfterMs.filter((ms) => ms > 1000),
      [],
    )
    for (const { log } of cluster.nodes) assert.doesNotMatch(log, /ExpiredToken/)
  })
  await checks.check('can no longer use its first key, and says why', async () => {
    const { accessKeyId, secretAccessKey, sessionToken = '' } = keys.issued[0]!
    const env = {
      ...envFor(keys.url),
      AWS_ACCESS_KEY_ID: accessKeyId,
      AWS_SECRET_ACCESS_KEY: secretAccessKey,
      AWS_SESSION_TOKEN: sessionToken,
    }
    await assert.rejects((await openStore(url, { env })).directories(), /ExpiredToken/)
  })
}

/** Generates a key pair, and returns the flags that encrypt and decrypt with it. */
async function createAgeKey(): Promise<{ encryptTo: string[]; identity: string[] }> {
  const identity = await generateX25519Identity()
  const file = join(temporaryDirectory(), 'identity')
  writeFileSync(file, `${identity}\n`, { mode: 0o600 })
  return { encryptTo: ['--encrypt-to', await identityToRecipient(identity)], identity: ['--identity', file] }
}

/** Writes a key and waits until it can be restored. Resolves to the milliseconds since it was acknowledged. */
async function lagOf(client: BalsaClient, archive: Archive): Promise<number> {
  const { revision } = await client.put('marker', '')
  const acknowledged = Date.now()
  await until(`revision ${revision} in the archive`, async () =>
    spansOf(await archive.catalog()).some(({ last }) => last >= revision),
  )
  return Date.now() - acknowledged
}

async function stateOf(client: BalsaClient, at: { revision?: number } = {}): Promise<string[]> {
  const state: string[] = []
  for await (const entry of client.scan({ prefix: '' }, at)) {
    const { keyText, value, createRevision, modRevision, version, lease } = entry
    const hash = createHash('sha256').update(value).digest('hex')
    state.push([keyText, hash, createRevision, modRevision, version, lease].join(' '))
  }
  return state
}
