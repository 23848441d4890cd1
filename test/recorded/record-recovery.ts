import { generateKeyPairSync } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import type * as Balsa from '../../src/index.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { until } from '../support/until.ts'
import {
  type Contents,
  contentsOf,
  Installation,
  type Node,
  quotasOf,
  ROOT,
  SOURCE_ADDRESS,
  untilArchived,
  untilCopied,
} from './installation.ts'
import { recordDirectories } from './record-directories.ts'
import { recordSamples } from './record-samples.ts'
import { addRecording, hasRecording, packDirectory } from './recording.ts'
import { grantLease } from './small-cluster.ts'

// Records the archives, backups and standbys of a release, for `recovery.ts`, its samples, for `samples.test.ts`, a
// cluster that has grown, for `grown.test.ts`, and the directories for `directories.test.ts`. It adds whichever of these
// is missing, and replaces nothing. The release must be 0.7.0 or later.
//
//     git worktree add ../old COMMIT && (cd ../old && npm ci && npm run build)
//     node --import ./scripts/lib/preload.mjs test/recorded/record-recovery.ts ../old COMMIT

const [folder, commit] = process.argv.slice(2)
if (folder === undefined || commit === undefined) throw new Error('usage: record-recovery.ts FOLDER COMMIT')
const { BalsaClient } = (await import(pathToFileURL(resolve(folder, 'dist/index.js')).href)) as typeof Balsa

const DAY = { ttlMs: 86_400_000 }
const install = () => new Installation(resolve(folder, 'dist/cli/main.js'), BalsaClient)
const files = new Map<string, string | Buffer>()
const expected: Record<string, Contents> = {}

/** Retention must not remove anything, however much later the tests run. */
async function startArchive(node: Node, ...flags: string[]): Promise<void> {
  await node.balsa(
    'archive',
    'start',
    's3://bucket/archive',
    '--archive-lag',
    '1s',
    '--keep',
    '36500d',
    ...flags,
  )
  await untilArchived(node, 0)
}

function packBucket({ objects }: Installation): string {
  return JSON.stringify(
    Object.fromEntries(Array.from(objects, ([key, bytes]) => [key, bytes.toString('base64')])),
  )
}

/** Changes keys, counters, jobs, leases, users, roles and issuers. Returns the last revision. */
async function change({ client }: Node, round: string): Promise<number> {
  await client.changeAccessControl({ action: 'addRole', role: round })
  await client.changeAccessControl({
    action: 'grantPermission',
    role: round,
    range: { prefix: round },
    read: true,
  })
  await client.changeAccessControl({ action: 'addUser', user: round, password: round })
  await client.changeAccessControl({ action: 'grantRole', user: round, role: round })
  const jwks = JSON.stringify({ keys: [generateKeyPairSync('ed25519').publicKey.export({ format: 'jwk' })] })
  const url = `https://${round}.invalid`
  await client.changeAccessControl({ action: 'setIssuer', issuer: round, url, audience: 'balsa', jwks })
  const claims = [{ name: 'sub', value: round, isPrefix: true }]
  await client.changeAccessControl({ action: 'bind', issuer: round, role: round, claims })
  await client.increment('rounds', 1, { max: 100 })
  await client.runOnce(`jobs/${round}`, () => {}, { rememberMs: Infinity })
  await client.putMany([
    [`${round}/a`, '1'],
    [`${round}/gone`, '2'],
  ])
  await client.put(`${round}/ttl`, 'for a day', DAY)
  await client.put('refreshed', round, DAY)
  await client.delete(`${round}/gone`)
  return (await client.put('round', round)).revision
}

/** Sets a quota on the keys of a round of `change`, and a rate limit for its user. */
async function limit(node: Node, round: string): Promise<void> {
  await node.balsa('quota', 'set', `${round}/`, '--keys', '4', '--bytes', '1MiB')
  await node.balsa('rate-limit', 'set', round, '--requests', '100', '--bytes', '1MiB')
}

async function addLeasedKey({ client, port }: Node, key: string): Promise<void> {
  await client.put(key, 'leased', { leaseId: await grantLease({ clientAddress: `127.0.0.1:${port}` }) })
}

/**
 * Records an archive and a backup of the same revision, and the data directory after further changes that the bucket
 * rejected.
 */
async function recordArchive(): Promise<void> {
  await using release = install()
  const [data, backup] = [temporaryDirectory(), join(temporaryDirectory(), 'backup')]
  const open = await release.start(data, 'archived')
  await limit(open, 'base')
  await change(open, 'base')
  await addLeasedKey(open, 'base/leased')
  await startArchive(open)
  await addLeasedKey(open, 'segment/leased')
  await open.client.changeAccessControl({ action: 'addUser', ...ROOT })
  await open.client.changeAccessControl({ action: 'enable' })
  await open.stop()

  const node = await release.start(data, 'archived', ROOT)
  await node.client.changeAccessControl({ action: 'deleteUser', user: 'base' })
  await limit(node, 'segment')
  await untilArchived(node, await change(node, 'segment'))
  await node.balsa('backup', backup)
  expected.archived = await contentsOf(node)

  release.isBucketDown = true
  await node.client.changeAccessControl({ action: 'deleteUser', user: 'segment' })
  await node.client.revokeLease((await node.client.get('base/leased'))!.lease!)
  await node.balsa('quota', 'rm', 'base/')
  await limit(node, 'pending')
  await change(node, 'pending')
  expected.pending = await contentsOf(node)
  await node.stop()
  files.set('archive.json', packBucket(release)).set('backup', readFileSync(backup))
  files.set('pending.json', packDirectory(data))
}

/** An encrypted archive and backup of the same revision, their private key, and the data directory. */
async function recordEncrypted(): Promise<void> {
  await using release = install()
  const [data, scratch] = [temporaryDirectory(), temporaryDirectory()]
  const [backup, identity] = [join(scratch, 'backup'), join(scratch, 'identity')]
  const encryption = ['--encrypt-to', (await release.balsa('keygen', identity)).trim()]
  const node = await release.start(data, 'encrypted')
  await limit(node, 'base')
  await change(node, 'base')
  await startArchive(node, ...encryption)
  await limit(node, 'segment')
  await addLeasedKey(node, 'segment/leased')
  await untilArchived(node, await change(node, 'segment'))
  await node.balsa('backup', backup, ...encryption)
  expected.encrypted = await contentsOf(node)
  await node.stop()
  files.set('encrypted-archive.json', packBucket(release)).set('encrypted-backup', readFileSync(backup))
  files.set('encrypted.json', packDirectory(data)).set('identity', readFileSync(identity))
}

/** A source and its standby, which is one change behind, and the archive of another standby that was promoted. */
async function recordStandbys(): Promise<void> {
  await using release = install()
  const [sourceData, standbyData] = [temporaryDirectory(), temporaryDirectory()]
  const source = await release.start(sourceData, 'source')
  await release.offerAsSource(source)
  await limit(source, 'copied')
  await change(source, 'copied')
  const standby = await release.start(standbyData, 'standby')
  const promoted = await release.start(temporaryDirectory(), 'promoted')
  for (const node of [standby, promoted]) {
    await node.balsa('follow', SOURCE_ADDRESS)
    await untilCopied(node, 'round', 'copied')
    await until('the copied quota', async () => (await quotasOf(node)).length > 0)
  }
  await startArchive(promoted)
  await addLeasedKey(source, 'followed/leased')
  const revision = await change(source, 'followed')
  await untilCopied(standby, 'round', 'followed')
  // A standby polls for the leases that have ended.
  const leases = await source.client.leases()
  for (const { client } of [standby, promoted])
    await until('the end of the replaced lease', async () => (await client.leases()).length === leases.length)
  await untilArchived(promoted, revision)
  expected.standby = await contentsOf(standby)
  await standby.stop()

  await promoted.balsa('follow', '--promote')
  await untilArchived(promoted, await change(promoted, 'promoted'))
  expected.promoted = await contentsOf(promoted)
  await promoted.stop()
  await source.client.put('round', 'missed')
  await source.stop()
  files.set('source.json', packDirectory(sourceData)).set('standby.json', packDirectory(standbyData))
  files.set('promoted-archive.json', packBucket(release))
}

/** A standby that crashed during its first copy, before any checkpoint, and a backup of its directory. */
async function recordIncomplete(): Promise<void> {
  await using release = install()
  const [data, backup] = [temporaryDirectory(), join(temporaryDirectory(), 'backup')]
  const source = await release.start(temporaryDirectory(), 'source')
  await source.client.put('first', 'copied')
  for (let i = 10; i < 70; i++) await source.client.put(`large/${i}`, Buffer.alloc(200_000))
  await release.offerAsSource(source, 5_000_000)
  const noCheckpoints = ['--checkpoint-interval-ms', '3600000', '--compare-states-ms', '3600000']
  const standby = await release.start(data, 'incomplete', undefined, ...noCheckpoints)
  await standby.balsa('follow', SOURCE_ADDRESS)
  await until('a part of the copy', async () => (await standby.client.status()).nodes[0]!.revision! > 1)
  await standby.stop('SIGKILL')
  files.set('incomplete.json', packDirectory(data))
  await release.balsa('backup', backup, '--data', data, '--allow-incomplete')
  files.set('incomplete-backup', readFileSync(backup))
}

/** A cluster that n1 founded alone, and that n2 joined. */
async function recordGrown(): Promise<void> {
  await using release = install()
  const [founderData, joinedData] = [temporaryDirectory(), temporaryDirectory()]
  const founder = await release.start(founderData, 'grown')
  await founder.client.put('greeting', 'hello')
  const join = ['--id', 'n2', '--join', `127.0.0.1:${founder.port}`, '--join-as', 'learner']
  const joined = await release.start(joinedData, 'grown', undefined, ...join)
  await until('n2 to be ready', async () => (await fetch(`http://127.0.0.1:${joined.port}/readyz`)).ok)
  await joined.stop()
  await founder.stop()
  files.set('founder.json', packDirectory(founderData)).set('joined.json', packDirectory(joinedData))
}

if (!hasRecording(commit, 'expected.json')) {
  await recordArchive()
  await recordEncrypted()
  await recordStandbys()
  await recordIncomplete()
  files.set('expected.json', JSON.stringify(expected))
}
if (!hasRecording(commit, 'samples.json')) {
  await using release = install()
  for (const [name, content] of await recordSamples(release, BalsaClient)) files.set(name, content)
}
if (!hasRecording(commit, 'joined.json')) await recordGrown()
if (!hasRecording(commit, 'directories.json')) {
  await using release = install()
  for (const [name, content] of await recordDirectories(release)) files.set(name, content)
}
for (const [name, content] of files) addRecording(commit, name, content)
