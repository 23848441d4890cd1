import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import {
  chmod,
  lstat,
  mkdir,
  readdir,
  readFile,
  rm,
  stat,
  symlink,
  utimes,
  writeFile,
} from 'node:fs/promises'
import { createServer, type AddressInfo, type Socket } from 'node:net'
import { join } from 'node:path'
import { PassThrough } from 'node:stream'
import { after, before, beforeEach, describe, it } from 'node:test'
import { Metadata, Server, ServerCredentials, type ServerWritableStream } from '@grpc/grpc-js'
import { openBackup } from '../../../src/client/admin/backup.ts'
import { UnavailableError } from '../../../src/common/errors.ts'
import { clusterMethods } from '../../../src/wire/proto.ts'
import type { BackupResponse } from '../../../src/wire/admin/cluster.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { needs, program } from '../../support/needs.ts'
import { smallCopy } from '../../support/small-backup.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { until } from '../../support/until.ts'
import { fakeWorld, type FakeWorld } from '../support/fake-context.ts'
import { clusterFile } from '../support/local-cluster.ts'

let dir: string
beforeEach(() => {
  dir = temporaryDirectory()
})

/** A cluster whose node sends its backup on demand. */
async function sender(nodeId: string): Promise<{ world: FakeWorld; send: () => void }> {
  const { head, chunks } = await smallCopy(nodeId)
  let send: () => void = () => {}
  const told = new Promise<void>((resolve) => (send = resolve))
  const world = fakeWorld({
    openBackup: (_, { signal }) => {
      async function* sent(): AsyncGenerator<Uint8Array> {
        const ended = new Promise<never>((_, reject) => {
          if (signal?.aborted) reject(new UnavailableError('cancelled'))
          signal?.addEventListener('abort', () => reject(new UnavailableError('cancelled')))
        })
        await Promise.race([told, ended])
        yield* chunks
      }
      return Promise.resolve({ head, chunks: sent() })
    },
  })
  return { world, send }
}

async function assertComplete(file: string, nodeId: string): Promise<void> {
  const world = fakeWorld()
  assert.equal(await world.run('backup', 'verify', file), 0, world.stderr.text)
  assert.match(world.stdout.text, new RegExp(`created by ${nodeId} on`))
}

describe('a backup file', () => {
  it('is readable only by its owner and by the group of the file it replaces', needs('posix'), async () => {
    const file = join(dir, 'nightly')
    const write = async (...more: string[]): Promise<number> => {
      const { world, send } = await sender('n1')
      send()
      assert.equal(await world.run('backup', file, ...more), 0, world.stderr.text)
      return (await stat(file)).mode & 0o777
    }
    assert.equal(await write(), 0o600)
    await chmod(file, 0o644)
    assert.equal(await write('--force'), 0o640)
  })

  it('is the complete output of the last run to finish when two write to the same path', async () => {
    const file = join(dir, 'backup')
    const [one, other] = [await sender('n1'), await sender('n2')]
    const first = one.world.run('backup', file, '--force')
    const second = other.world.run('backup', file, '--force')
    await until('the files', async () => (await readdir(dir)).length === 2)
    other.send()
    assert.equal(await second, 0)
    await assertComplete(file, 'n2')
    one.send()
    assert.equal(await first, 0)
    await assertComplete(file, 'n1')
    assert.deepEqual(await readdir(dir), ['backup'])
  })

  it('is not silently replaced by a run that started before it existed', async () => {
    const file = join(dir, 'backup')
    const [one, other] = [await sender('n1'), await sender('n2')]
    const first = one.world.run('backup', file)
    await until('the files', async () => (await readdir(dir)).length === 1)
    other.send()
    assert.equal(await other.world.run('backup', file), 0)
    one.send()
    assert.equal(await first, 2)
    assert.match(one.world.stderr.text, /already exists/)
    await assertComplete(file, 'n2')
    assert.deepEqual(await readdir(dir), ['backup'])
  })

  it('leaves nothing behind after a signal, and removes old leftovers from a killed run', async () => {
    const [old, fresh] = [join(dir, 'backup.0123abcd.partial'), join(dir, 'backup.4567abcd.partial')]
    const others = ['backup.2.partial', 'other.0123abcd.partial'].map((name) => join(dir, name))
    for (const name of [old, fresh, ...others]) await writeFile(name, '')
    for (const name of [old, ...others]) await utimes(name, 0, 0)
    const { world } = await sender('n1')
    const run = world.run('backup', join(dir, 'backup'))
    await until('the files', async () => !existsSync(old) && (await readdir(dir)).length === 4)
    world.signals.emit('SIGINT')
    assert.equal(await run, 130)
    assert.match(world.stderr.text, /interrupted by SIGINT/)
    assert.deepEqual(
      (await readdir(dir)).sort(),
      [fresh, ...others].map((path) => path.slice(dir.length + 1)).sort(),
    )
  })

  it('replaces the target of a symlink, not the link', needs('posix'), async () => {
    await writeFile(join(dir, 'real'), 'old')
    await symlink('real', join(dir, 'latest'))
    const { world, send } = await sender('n1')
    send()
    assert.equal(await world.run('backup', join(dir, 'latest'), '--force'), 0)
    await assertComplete(join(dir, 'real'), 'n1')
  })

  it('may be a pipe, or standard output given by path', needs('posix', program('mkfifo')), async () => {
    const pipe = join(dir, 'pipe')
    execFileSync('mkfifo', [pipe])
    const { world, send } = await sender('n1')
    send()
    const run = world.run('backup', pipe)
    await world.stderr.waitFor(/Waiting for a reader of/)
    await writeFile(join(dir, 'copy'), await readFile(pipe))
    assert.equal(await run, 0)
    await assertComplete(join(dir, 'copy'), 'n1')
    assert.match(world.stdout.text, /^Backed up/)

    const named = await sender('n2')
    named.send()
    assert.equal(await named.world.run('backup', '/dev/stdout'), 0)
    await writeFile(join(dir, 'copy'), named.world.stdout.bytes)
    await assertComplete(join(dir, 'copy'), 'n2')
    assert.deepEqual((await readdir(dir)).sort(), ['copy', 'pipe'])
  })

  it('is not requested if the path is a directory', async () => {
    const world = fakeWorld()
    assert.equal(await world.run('backup', dir, '--force'), 2)
    assert.match(world.stderr.text, /is a directory: specify a file name/)
  })
})

describe('a restore directory', () => {
  /** A backup file next to the test's directories. */
  async function backupFile(): Promise<string> {
    const { world, send } = await sender('n1')
    send()
    assert.equal(await world.run('backup', join(dir, 'backup')), 0)
    return join(dir, 'backup')
  }

  it(
    'is filled in place if it already exists, like a mount point, or is a symlink',
    needs('posix'),
    async () => {
      const file = await backupFile()
      const there = join(dir, 'mount')
      await mkdir(join(there, 'lost+found'), { recursive: true })
      await symlink('mount', join(dir, 'link'))
      await symlink('new', join(dir, 'to-nowhere'))
      const { ino } = await stat(there)
      for (const name of ['link', 'to-nowhere']) {
        const world = fakeWorld()
        assert.equal(await world.run('restore', file, '--dir', join(dir, name)), 0, world.stderr.text)
        assert.ok((await lstat(join(dir, name))).isSymbolicLink())
        const nodes = clusterFile(join(dir, name)).map(({ dataDir }) => dataDir)
        assert.deepEqual(
          nodes,
          ['n1', 'n2', 'n3'].map((id) => join(dir, name, id)),
        )
      }
      assert.equal((await stat(there)).ino, ino, 'no other directory took its place')
      assert.deepEqual((await readdir(there)).sort(), ['cluster.json', 'lost+found', 'n1', 'n2', 'n3'])
      assert.deepEqual((await readdir(dir)).sort(), ['backup', 'link', 'mount', 'new', 'to-nowhere'])
    },
  )

  it('is locked while being filled, and left unchanged if a signal interrupts the restore', async () => {
    const file = await backupFile()
    const content = await readFile(file)
    const target = join(dir, 'outer', 'new')
    const stdin = new PassThrough()
    const world = fakeWorld({ stdin })
    const run = world.run('restore', '-', '--dir', target)
    stdin.write(content.subarray(0, -10))
    await until('the files', async () => existsSync(join(target, 'n3', 'identity')))
    for (const args of [
      ['cluster', 'start', '--dir', target],
      ['restore', file, '--dir', target],
    ]) {
      const other = fakeWorld()
      assert.equal(await other.run(...args), 2)
      assert.match(other.stderr.text, /a restore into .* is still running or did not finish/)
    }
    await writeFile(join(target, 'n2', 'note'), 'not of the restore')
    world.signals.emit('SIGTERM')
    assert.equal(await run, 143)
    assert.deepEqual(await readdir(target, { recursive: true }), ['n2', join('n2', 'note')])
    await rm(join(target, 'n2'), { recursive: true })

    const node = ['--node', 'n1', '--members', 'n1', '--cluster-name', 'x', '--data', join(dir, 'a', 'b')]
    await writeFile(file, content.subarray(0, -10))
    assert.equal(await fakeWorld().run('restore', file, ...node), 4)
    assert.equal(await fakeWorld().run('restore', file, '--dir', target), 4)
    assert.deepEqual((await readdir(dir, { recursive: true })).sort(), [
      'backup',
      'outer',
      join('outer', 'new'),
    ])
  })
})

describe('requesting a backup from nodes', () => {
  type Call = ServerWritableStream<object, BackupResponse>
  // A closed grpc-js client keeps its connection to a peer that never responded, so close it from this side.
  const sockets: Socket[] = []
  const silent = createServer((socket) => void sockets.push(socket.on('error', () => {})))
  const server = new Server()
  const calls: Call[] = []
  let asked: () => void = () => {}
  let [nowhere, node]: string[] = []

  before(async () => {
    const { Backup } = clusterMethods()
    server.addService({ Backup }, { Backup: (call: Call) => void (calls.push(call), asked()) })
    const port = await new Promise<number>((resolve, reject) =>
      server.bindAsync('127.0.0.1:0', ServerCredentials.createInsecure(), (error, bound) =>
        error ? reject(error) : resolve(bound),
      ),
    )
    node = `127.0.0.1:${port}`
    silent.listen(0, '127.0.0.1')
    await once(silent, 'listening')
    nowhere = `127.0.0.1:${(silent.address() as AddressInfo).port}`
  })
  after(() => {
    server.forceShutdown()
    for (const socket of sockets) socket.destroy()
    silent.close()
  })

  it('quickly skips an unresponsive node, but waits for one that accepted the call', async () => {
    const clock = new ManualClock()
    const { head } = await smallCopy()
    const first = new Promise<void>((resolve) => (asked = resolve))
    const taken: string[] = []
    let accept: () => void = () => {}
    const accepted = new Promise<void>((resolve) => (accept = resolve))
    const opening = openBackup([nowhere!, node!, nowhere!], {
      clock,
      onAccepted: (endpoint) => void (taken.push(endpoint), accept()),
    })
    await clock.advance(400)
    await first
    calls[0]!.sendMetadata(new Metadata())
    await accepted
    await clock.advance(29_000)
    calls[0]!.write({ head })
    assert.equal((await opening).head.nodeId, 'n1')
    assert.deepEqual(taken, [node])
    calls[0]!.end()
  })

  it('times out if no node responds', async () => {
    const clock = new ManualClock()
    const failed = assert.rejects(openBackup([nowhere!, nowhere!], { clock, timeoutMs: 2000 }), (error) => {
      return error instanceof UnavailableError && /no data received for 2 s/.test(error.message)
    })
    await clock.advance(2200)
    await failed
  })

  it('uses the timeout from the command line, if given', async () => {
    const given: (number | undefined)[] = []
    const world = fakeWorld({
      openBackup: (_, { timeoutMs }) => {
        given.push(timeoutMs)
        return Promise.reject(new UnavailableError('no node'))
      },
    })
    assert.equal(await world.run('backup', join(dir, 'a')), 3)
    assert.equal(await world.run('backup', join(dir, 'a'), '--timeout', '2s'), 3)
    assert.deepEqual(given, [undefined, 2000])
    assert.deepEqual(await readdir(dir), [])
  })
})
