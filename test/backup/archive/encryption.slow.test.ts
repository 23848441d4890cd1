import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { constants, inflateRawSync } from 'node:zlib'
import { Archive } from '../../../src/backup/archive/archive.ts'
import { isEncrypted } from '../../../src/backup/archive/catalog.ts'
import { mergeSegments } from '../../../src/backup/archive/maintenance.ts'
import { openRestorePoint, withState } from '../../../src/backup/archive/reader/rebuild.ts'
import { Timeline } from '../../../src/backup/archive/reader/timeline.ts'
import { openStore } from '../../../src/backup/archive/stores/open.ts'
import { unaryCall } from '../../../src/client/network/unary-call.ts'
import { systemClock } from '../../../src/common/clock.ts'
import { BalsaError } from '../../../src/common/errors.ts'
import { archiveOf } from '../../../src/health/progress.ts'
import type { SetArchiveRequest } from '../../../src/wire/recovery/archive.ts'
import { setArchiveMethod } from '../../../src/wire/services.ts'
import { allFeatures, LiveCluster } from '../../support/live-cluster.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { until } from '../../support/until.ts'
import { KEYS } from './support.ts'

const SECRET = 'the-secret-of-this-test'

/** The files that contain the secret, either literally or in a DEFLATE stream that starts at any byte. */
function revealing(directory: string): string[] {
  return readdirSync(directory).filter((name) => {
    if (!/^(base|changes)-.*\.(gz|enc|seg)$/.test(name)) return false
    const bytes = readFileSync(join(directory, name))
    const inflated = (at: number): Buffer => {
      try {
        return inflateRawSync(bytes.subarray(at), { finishFlush: constants.Z_SYNC_FLUSH })
      } catch {
        return bytes
      }
    }
    return bytes.includes(SECRET) || bytes.some((_, at) => inflated(at).includes(SECRET))
  })
}

describe('an encrypted archive of a cluster', () => {
  it('stores no plaintext, and follows changes of keys and leaders', async () => {
    await using cluster = await LiveCluster.start(temporaryDirectory(), 3, 'encrypted')
    const { client, nodes, addresses } = cluster
    await allFeatures(nodes)
    const location = temporaryDirectory()
    const leader = async () =>
      Number((await until('a leader', async () => (await client.status()).leader ?? undefined)).slice(1)) - 1
    const call = async (request: Partial<SetArchiveRequest>) =>
      unaryCall(
        addresses[await leader()]!,
        setArchiveMethod,
        { location, lagMs: 0, keepMs: 0, ...request },
        30_000,
      )
    // On a busy machine, an election may interrupt a call.
    const set = (request: Partial<SetArchiveRequest>) =>
      until('the change', () =>
        call(request).catch((error: unknown) => {
          if (!(error instanceof BalsaError) || error.code === 'INVALID_ARGUMENT') throw error
          return undefined
        }),
      )
    const put = async (): Promise<number> => {
      const { revision } = await client.put(SECRET, SECRET)
      await until('the archive', async () => {
        const status = archiveOf(await client.status())
        return (
          status !== undefined && status.baseAtMs > 0 && status.behindMs === 0 && status.revision >= revision
        )
      })
      return revision
    }

    await assert.rejects(call({ recipients: [KEYS.old.identity] }), /got a private key/)
    await assert.rejects(call({ recipients: [KEYS.old.recipient], plaintext: true }), /not both/)
    await client.put(SECRET, SECRET)
    const { folder } = await set({ lagMs: 100, recipients: [KEYS.old.recipient] })
    const store = await openStore(location)
    const newestBase = async () => (await new Archive(store, folder).catalog()).bases.at(-1)!
    async function assertRestores(revision: number, ...identities: string[]): Promise<void> {
      const timeline = await Timeline.of(new Archive(store, folder, { identities }), String)
      const input = openRestorePoint(timeline.archive, timeline.atRevision(revision), () => {})
      await withState(input, systemClock(), async (state) => assert.equal(state.revision, revision))
    }
    const first = await put()
    assert.deepEqual((await set({ lagMs: 120 })).recipients, [KEYS.old.recipient])
    const beforeRotation = await put()

    await set({ recipients: [KEYS.new.recipient] })
    await nodes[await leader()]!.kill()
    await until('a new base', async () => (await newestBase()).revision === beforeRotation)
    const last = await put()
    assert.deepEqual(archiveOf(await client.status())!.recipients, [KEYS.new.recipient])
    await mergeSegments(new Archive(store, folder, { recipients: [KEYS.new.recipient] }), Infinity)
    await assertRestores(last, KEYS.new.identity)
    await assertRestores(first, KEYS.old.identity)
    await assert.rejects(assertRestores(last, KEYS.old.identity), /wrong key/)
    assert.deepEqual(revealing(join(location, folder)), [])

    await set({ plaintext: true })
    await until('a plaintext base', async () => !isEncrypted(await newestBase()))
    await assertRestores(await put())
    assert.ok(
      revealing(join(location, folder)).length >= 2,
      'the scan finds the secret in a base and a segment',
    )
  })
})
