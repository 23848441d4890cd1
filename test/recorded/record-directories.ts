// The part of `record-recovery.ts` that records what data directories can hold since 0.6.0, for `directories.test.ts`.
import assert from 'node:assert/strict'
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { segmentsIn } from '../../src/storage/log/segment-files.ts'
import { reservePorts } from '../support/ports.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { until } from '../support/until.ts'
import { type Contents, contentsOf, type Installation, type Node } from './installation.ts'
import { packDirectory } from './recording.ts'

/** What the release reported about the directories with these names. */
export type Directories = Readonly<Record<'segments' | 'trimmed', Contents>>

type Files = Map<string, string>

/** A small node has small segments. */
const SMALL = ['--memory', '256MiB']
const FREQUENT_CHECKPOINTS = ['--checkpoint-interval-ms', '100']
const NO_CHECKPOINTS = ['--checkpoint-interval-ms', '3600000', '--compare-states-ms', '3600000']

/** Returns the recordings by name. */
export async function recordDirectories(release: Installation): Promise<Files> {
  const files: Files = new Map()
  const directories = await recordSegments(release, files)
  await recordRestored(release, files)
  await recordSharedLock(release, files)
  await recordDisplaced(release, files)
  return files.set('directories.json', JSON.stringify(directories))
}

/** A log of several segments after `kill -9`, before and after its first ones were trimmed. */
async function recordSegments(release: Installation, files: Files): Promise<Directories> {
  const data = temporaryDirectory()
  const start = (...flags: string[]) => release.start(data, 'recorded', undefined, ...SMALL, ...flags)
  const newest = () => Math.max(...segmentsIn(readdirSync(data)))

  /** Leaves keys in each segment that it fills. */
  const fillUntil = async ({ client }: Node, isDone: () => boolean): Promise<void> => {
    while (!isDone()) {
      const { revision } = await client.put('filler', Buffer.alloc(100_000))
      await client.put(`after/${revision}`, 'the filler')
    }
    await client.delete('filler')
  }
  /** The newest segment may be an empty spare, so it takes three more to close one that no checkpoint covers. */
  const crash = async (name: string): Promise<Contents> => {
    const node = await start(...NO_CHECKPOINTS)
    const last = newest() + 3
    await fillUntil(node, () => newest() >= last)
    const contents = await contentsOf(node)
    await node.stop('SIGKILL')
    files.set(`${name}.json`, packDirectory(data))
    return contents
  }

  const first = await start(...FREQUENT_CHECKPOINTS)
  await until('format 4', async () => {
    await first.client.put('greeting', 'hello')
    return readFileSync(join(data, 'identity'), 'latin1').includes('"formatVersion":4')
  })
  await first.stop()
  const segments = await crash('segments')

  const trimming = await start(...FREQUENT_CHECKPOINTS, '--log-keep-bytes', '1MiB')
  await fillUntil(trimming, () => !existsSync(join(data, 'log-1')))
  await trimming.stop()
  return { segments, trimmed: await crash('trimmed') }
}

/** A restored node that has never started. */
async function recordRestored(release: Installation, files: Files): Promise<void> {
  const [data, backup] = [temporaryDirectory(), join(temporaryDirectory(), 'backup')]
  const node = await release.start(temporaryDirectory(), 'source')
  await node.client.put('greeting', 'hello')
  await node.balsa('backup', backup)
  await node.stop()
  const place = ['--data', data, '--cluster-name', 'recorded']
  await release.balsa('restore', backup, '--node', 'n1', '--members', 'n1', ...place)
  files.set('restored.json', packDirectory(data))
}

/** Two readers hold the lock `report`. */
async function recordSharedLock(release: Installation, files: Files): Promise<void> {
  const data = temporaryDirectory()
  const node = await release.start(data, 'recorded', undefined, ...NO_CHECKPOINTS)
  for (let i = 0; i < 2; i++) await node.client.lock('report', { mode: 'shared', ttlMs: 3_600_000 })
  // Closing the client would release the lock.
  files.set('shared-lock.json', packDirectory(data))
  await node.stop()
}

/** The first node of a grown cluster, which started again on an empty disk and stopped once the others reached it. */
async function recordDisplaced(release: Installation, files: Files): Promise<void> {
  const peerListen = ['--peer-listen', `127.0.0.1:${(await reservePorts(1))[0]}`]
  const founder = await release.start(temporaryDirectory(), 'recorded', undefined, ...peerListen)
  const seed = ['--join', `127.0.0.1:${founder.port}`]
  for (const id of ['n2', 'n3'])
    await release.start(temporaryDirectory(), 'recorded', undefined, '--id', id, ...seed)
  await until(
    'three voters',
    async () => (await founder.client.members()).filter(({ voter }) => voter).length === 3,
  )
  await founder.stop()
  const data = temporaryDirectory()
  const [port] = await reservePorts(1)
  const place = ['--id', 'n1', '--data', data, '--cluster-name', 'recorded', '--min-free-bytes', '0']
  await assert.rejects(
    release.balsa('serve', ...place, '--listen', `127.0.0.1:${port}`, ...peerListen),
    /ran as a cluster of its own/,
  )
  files.set('displaced.json', packDirectory(data))
}
