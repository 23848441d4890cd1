import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { describe, it } from 'node:test'
import { fileURLToPath } from 'node:url'
import { generateX25519Identity, identityToRecipient } from 'age-encryption'
import { BalsaClient } from '../../src/index.ts'
import { OLDEST_LEVEL } from '../../src/kv/feature-level.ts'
import { balsa } from '../cli/support/balsa.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { until } from '../support/until.ts'
import { type Contents, contentsOf, Installation, ROOT, untilArchived, untilCopied } from './installation.ts'
import { recorded, unpackDirectory } from './recording.ts'

const ARCHIVE = 's3://bucket/archive'
const PROGRAM = fileURLToPath(new URL('../../dist/cli/main.js', import.meta.url))

function expectedOf(
  release: string,
): Record<'archived' | 'pending' | 'standby' | 'promoted' | 'encrypted', Contents> {
  const all = JSON.parse(recorded(release, 'expected.json').toString()) as Record<string, object>
  // 0a3e9326 has no limits, and 20f94b7f no issuers.
  const defaults = { quotas: [], rateLimits: [], issuers: [] }
  const entries = Object.entries(all).map(([name, each]) => [name, { ...defaults, ...each }])
  return Object.fromEntries(entries) as ReturnType<typeof expectedOf>
}

/** This build, with a recorded archive in its bucket. */
function install(release: string, archive?: string): Installation {
  const build = new Installation(PROGRAM, BalsaClient)
  if (archive === undefined) return build
  const objects = JSON.parse(recorded(release, `${archive}.json`).toString()) as Record<string, string>
  for (const [key, content] of Object.entries(objects)) build.objects.set(key, Buffer.from(content, 'base64'))
  return build
}

function directoryOf(release: string, name: string): string {
  const directory = temporaryDirectory()
  unpackDirectory(release, directory, name)
  return directory
}

function fileOf(release: string, name: string): string {
  const file = join(temporaryDirectory(), name)
  writeFileSync(file, recorded(release, name), { mode: 0o600 })
  return file
}

/** Restores a single-node cluster and reads all of its contents. */
async function restored(build: Installation, args: string[], login?: typeof ROOT): Promise<Contents> {
  const data = temporaryDirectory()
  await build.balsa(
    'restore',
    ...args,
    '--node',
    'n1',
    '--members',
    'n1',
    '--data',
    data,
    '--cluster-name',
    'new',
  )
  const node = await build.start(data, 'new', login)
  const contents = await contentsOf(node)
  await node.stop()
  return contents
}

function lastRevisionOf({ keys }: Contents): string {
  return String(keys.find(([key]) => key === 'round')![3])
}

/**
 * `record-recovery.ts` describes each recording. If one of these tests fails, this version cannot take over from that
 * release.
 */
export function describeRecovery(release: string): void {
  describe(`the archives, backups and standbys of release ${release}`, () => {
    const expected = expectedOf(release)

    it('verifies and restores a backup', async () => {
      await using build = install(release)
      const file = fileOf(release, 'backup')
      await build.balsa('backup', 'verify', file)
      assert.deepEqual(await restored(build, [file], ROOT), expected.archived)
    })

    it('verifies and restores an archive', async () => {
      await using build = install(release, 'archive')
      await build.balsa('archive', 'verify', '--from', ARCHIVE)
      assert.deepEqual(await restored(build, [ARCHIVE], ROOT), expected.archived)
    })

    it('restores the archive of a standby, before and after its promotion', async () => {
      await using build = install(release, 'promoted-archive')
      const before = [ARCHIVE, '--revision', lastRevisionOf(expected.standby)]
      assert.deepEqual(await restored(build, before), expected.standby)
      assert.deepEqual(await restored(build, [ARCHIVE]), expected.promoted)
    })

    it('continues an archive in its directory, including changes that were not yet archived', async () => {
      await using build = install(release, 'archive')
      const folders = () => new Set(Array.from(build.objects.keys(), (key) => dirname(key)))
      const before = folders()
      const node = await build.start(directoryOf(release, 'pending'), 'archived', ROOT)
      const { client } = node
      assert.deepEqual(await contentsOf(node), expected.pending)
      // Releases up to 0.3.0 had passwords before they had signed tokens, but there is no period of grace to report.
      assert.deepEqual(JSON.parse(await node.balsa('auth', 'status', '--json')), { enabled: true })
      await client.put('round', 'upgraded')
      await client.changeAccessControl({ action: 'deleteUser', user: 'pending' })
      const { revision } = await client.put('upgraded/ttl', 'for a day', { ttlMs: 86_400_000 })
      await untilArchived(node, revision)
      const latest = await contentsOf(node)
      await node.stop()

      assert.deepEqual(folders(), before)
      // This fails if there is a gap.
      await build.balsa('archive', 'verify', '--from', ARCHIVE)
      const pending = [ARCHIVE, '--revision', lastRevisionOf(expected.pending)]
      assert.deepEqual(await restored(build, pending, ROOT), expected.pending)
      assert.deepEqual(await restored(build, [ARCHIVE], ROOT), latest)
    })

    it('lets a standby resume following, and promotes it', async () => {
      await using build = install(release)
      const source = await build.start(directoryOf(release, 'source'), 'source')
      await build.offerAsSource(source)
      const standby = await build.start(directoryOf(release, 'standby'), 'standby')
      await untilCopied(standby, 'round', 'missed')
      await source.client.put('upgraded/ttl', 'for a day', { ttlMs: 86_400_000 })
      await untilCopied(standby, 'upgraded/ttl', 'for a day')
      const { keys, leases } = await contentsOf(source)
      await assert.rejects(standby.client.put('round', 'too early'), { reason: 'READ_ONLY' })

      await standby.balsa('follow', '--promote')
      assert.deepEqual(await contentsOf(standby), { ...expected.standby, keys, leases })
      await standby.client.put('round', 'promoted')
    })

    if (release === '0a3e9326') return

    it('enforces its quotas', async () => {
      await using build = install(release)
      const { client } = await build.start(directoryOf(release, 'pending'), 'archived', ROOT)
      await client.put('segment/fourth', '')
      await assert.rejects(client.put('segment/fifth', ''), { reason: 'QUOTA_EXCEEDED' })
    })
  })
}

/** Separate from `describeRecovery`, so that the two can run in parallel. */
export function describeEncryption(release: string): void {
  describe(`encryption with the data of release ${release}`, () => {
    const expected = expectedOf(release)

    it('switches an archive to encryption, and restores from before and after that', async () => {
      await using build = install(release, 'archive')
      const identity = await generateX25519Identity()
      const file = join(temporaryDirectory(), 'identity')
      writeFileSync(file, identity, { mode: 0o600 })
      const node = await build.start(directoryOf(release, 'pending'), 'archived', ROOT)
      const { client } = node
      await until('the upgrade', async () =>
        (await client.status()).nodes.every(({ featureLevel }) => featureLevel! >= OLDEST_LEVEL),
      )
      await untilArchived(node, (await client.put('round', 'upgraded')).revision)
      const upgraded = await contentsOf(node)
      await node.balsa('archive', 'start', ARCHIVE, '--encrypt-to', await identityToRecipient(identity))
      await until('an encrypted base', () => [...build.objects.keys()].some((key) => key.endsWith('.enc')))
      const before = new Set(build.objects.keys())
      await untilArchived(node, (await client.put('round', 'encrypted')).revision)
      const latest = await contentsOf(node)
      await node.stop()

      assert.equal(new Set(Array.from(build.objects.keys(), (key) => dirname(key))).size, 1)
      for (const [key, content] of build.objects)
        assert.ok(before.has(key) || content.includes('age-encryption.org/v1\n'), key)
      await build.balsa('archive', 'verify', '--from', ARCHIVE, '--identity', file)
      const pending = [ARCHIVE, '--revision', lastRevisionOf(expected.pending)]
      assert.deepEqual(await restored(build, pending, ROOT), expected.pending)
      const atSwitch = [ARCHIVE, '--revision', lastRevisionOf(upgraded), '--identity', file]
      assert.deepEqual(await restored(build, atSwitch, ROOT), upgraded)
      await assert.rejects(restored(build, [ARCHIVE], ROOT), /--identity/)
      assert.deepEqual(await restored(build, [ARCHIVE, '--identity', file], ROOT), latest)
    })

    if (release === '0a3e9326') return

    it('verifies and restores an encrypted backup', async () => {
      await using build = install(release)
      const backup = [fileOf(release, 'encrypted-backup'), '--identity', fileOf(release, 'identity')]
      await build.balsa('backup', 'verify', ...backup)
      assert.deepEqual(await restored(build, backup), expected.encrypted)
    })

    it('restores an encrypted archive, and continues it with the same key', async () => {
      await using build = install(release, 'encrypted-archive')
      const archive = [ARCHIVE, '--identity', fileOf(release, 'identity')]
      assert.deepEqual(await restored(build, archive), expected.encrypted)
      const node = await build.start(directoryOf(release, 'encrypted'), 'encrypted')
      await untilArchived(node, (await node.client.put('round', 'upgraded')).revision)
      const latest = await contentsOf(node)
      await node.stop()
      for (const [key, content] of build.objects) assert.ok(content.includes('age-encryption.org/v1\n'), key)
      await build.balsa('archive', 'verify', '--from', ...archive)
      assert.deepEqual(await restored(build, archive), latest)
    })
  })
}

/**
 * `mixed-keys` is a node that archives to a post-quantum and a classic key, which later releases do not start.
 * `mixed-archive` is its bucket, and `hybrid-identity` and `identity` are the private keys.
 */
export function describeMixedKeys(release: string): void {
  describe(`an archive of release ${release} with post-quantum and classic keys`, () => {
    it('continues, opens with either key, and accepts no other mixture', async () => {
      await using build = install(release, 'mixed-archive')
      const identities = ['hybrid-identity', 'identity'].map((name) => fileOf(release, name))
      const keys = await Array.fromAsync(identities, async (file) =>
        (await build.balsa('keygen', '--public', file)).trim(),
      )
      const node = await build.start(directoryOf(release, 'mixed-keys'), 'mixed')
      await untilArchived(node, (await node.client.put('round', 'upgraded')).revision)

      const start = (...to: string[]) =>
        balsa(
          'archive',
          'start',
          ARCHIVE,
          '--encrypt-to',
          to.join(),
          '--endpoints',
          `127.0.0.1:${node.port}`,
          '--timeout',
          '20s',
        )
      const repeated = await start(...keys)
      assert.equal(repeated.exitCode, 0, repeated.errors)
      assert.match(repeated.errors, /no post-quantum protection/)
      const refused = await start(...keys, await identityToRecipient(await generateX25519Identity()))
      assert.match(refused.errors, /use keys of one kind/)
      await untilArchived(node, (await node.client.put('round', 'repeated')).revision)
      const latest = await contentsOf(node)
      await node.stop()
      for (const file of identities)
        assert.deepEqual(await restored(build, [ARCHIVE, '--identity', file]), latest)
    })
  })
}
