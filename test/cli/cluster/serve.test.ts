import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { DUPLICATE_SIGNAL_MS } from '../../../src/cli/signals.ts'
import type { RunningNode } from '../../../src/server/node.ts'
import { DamagedDataError, DiskFullError, type StopError } from '../../../src/common/errors.ts'
import type { NodeConfig } from '../../../src/config/config.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { fakeWorld, type FakeOptions } from '../support/fake-context.ts'

/** A node that runs until it is stopped. */
function fakeNode() {
  const configs: NodeConfig[] = []
  let end: (error: StopError | undefined) => void = () => {}
  const stopped = new Promise<StopError | undefined>((resolve) => {
    end = resolve
  })
  const node: RunningNode = {
    clientAddress: '127.0.0.1:4242',
    peerAddress: '127.0.0.1:4243',
    incarnation: 1,
    isNew: true,
    onError: assert.ifError,
    standing: () => assert.fail('only a node with --join is asked'),
    learnMembers: () => assert.fail('only a node with --join is told'),
    kill: () => assert.fail('serve never kills its node'),
    featureLevel: 1,
    stopped,
    stop() {
      end(undefined)
      return Promise.resolve()
    },
  }
  const startNode: NonNullable<FakeOptions['startNode']> = (config) => {
    configs.push(config)
    return Promise.resolve(node)
  }
  return { configs, startNode, fail: (error: StopError) => end(error) }
}

function records(text: string): Record<string, unknown>[] {
  return text
    .split('\n')
    .filter((line) => line !== '')
    .map((line) => JSON.parse(line) as Record<string, unknown>)
}

describe('balsa serve', () => {
  for (const signal of ['SIGTERM', 'SIGINT']) {
    it(`runs a node with its configuration and stops it cleanly on ${signal}`, async () => {
      const node = fakeNode()
      const world = fakeWorld({ startNode: node.startNode, env: { BALSA_HEARTBEAT_MS: '50' } })
      const peers = 'n1=127.0.0.1:1,n2=127.0.0.1:2'
      const exit = world.run('serve', '--id', 'n2', '--peers', peers, '--data', '/data/n2')
      await world.stdout.waitFor(/the node is up/)
      assert.equal(node.configs[0]!.id, 'n2')
      assert.equal(node.configs[0]!.heartbeatMs, 50)
      assert.equal(node.configs[0]!.dataDir, '/data/n2')
      world.signals.emit(signal)
      assert.equal(await exit, 0)
      const log = records(world.stdout.text)
      assert.deepEqual(
        log.map(({ msg }) => msg),
        ['the node is up', 'the node is stopping', 'the node has stopped'],
      )
      assert.equal(log[0]!.node, 'n2')
      assert.equal(log[0]!.clientAddress, '127.0.0.1:4242')
      assert.equal(log[1]!.reason, signal)
      assert.equal(world.signals.listenerCount(signal), 0)
    })
  }

  it('stops a draining node immediately on a second signal', async (t) => {
    let nowMs = 0
    t.mock.method(performance, 'now', () => nowMs)
    const { startNode } = fakeNode()
    let told = 0
    const world = fakeWorld({
      startNode: async (config, options) => {
        const node = await startNode(config, options)
        return { ...node, stop: () => (++told === 2 ? node.stop() : node.stopped.then(() => {})) }
      },
    })
    const exit = world.run('serve', '--drain-ms', '600000')
    await world.stdout.waitFor(/the node is up/)
    world.signals.emit('SIGTERM')
    await world.stdout.waitFor(/"drainMs":600000,"msg":"the node is stopping"/)
    // npm forwards a signal that the node may also have received directly.
    world.signals.emit('SIGTERM')
    assert.equal(told, 1)
    nowMs += DUPLICATE_SIGNAL_MS + 1
    world.signals.emit('SIGTERM')
    assert.equal(await exit, 0)
    assert.equal(told, 2)
  })

  it('stops when its parent exits, if configured to', async () => {
    const node = fakeNode()
    const world = fakeWorld({ startNode: node.startNode })
    const exit = world.run('serve', '--with-parent')
    await world.stdout.waitFor(/the node is up/)
    world.signals.emit('disconnect')
    assert.equal(await exit, 0)
    const alone = fakeWorld({ startNode: fakeNode().startNode })
    const exitAlone = alone.run('serve')
    await alone.stdout.waitFor(/the node is up/)
    assert.equal(alone.signals.listenerCount('disconnect'), 0)
    alone.signals.emit('SIGTERM')
    await exitAlone
  })

  it('handles a signal that arrives during startup', async () => {
    const node = fakeNode()
    const world = fakeWorld({
      startNode(config, options) {
        world.signals.emit('SIGTERM')
        return node.startNode(config, options)
      },
    })
    assert.equal(await world.run('serve'), 0)
  })

  it('does not wait for a slow startup to finish', async () => {
    const world = fakeWorld({
      startNode() {
        world.signals.emit('SIGINT')
        return new Promise(() => {})
      },
    })
    assert.equal(await world.run('serve'), 0)
    assert.match(world.stdout.text, /startup was interrupted/)
  })

  it('exits with the code of the error that stopped the node, and reports it in the log and on standard error', async () => {
    const node = fakeNode()
    const world = fakeWorld({ startNode: node.startNode })
    const exit = world.run('serve')
    await world.stdout.waitFor(/the node is up/)
    node.fail(new DiskFullError('no space is left in /data'))
    assert.equal(await exit, 6)
    assert.equal(world.stderr.text, 'balsa: no space is left in /data\n')
    const last = records(world.stdout.text).at(-1) as { level: number; err: { message: string } }
    assert.equal(last.level, 60)
    assert.equal(last.err.message, 'no space is left in /data')
  })

  it('exits with the code of the error that prevented startup', async () => {
    const startNode = () => Promise.reject(new DamagedDataError('the log ends below its mark'))
    const world = fakeWorld({ startNode })
    assert.equal(await world.run('serve', '--json'), 4)
    assert.deepEqual(JSON.parse(world.stderr.text), {
      error: { code: 'DAMAGED', message: 'the log ends below its mark', outcomeUnknown: false },
    })
  })

  it('exits with 2 on an invalid configuration, listing all problems', async () => {
    const world = fakeWorld()
    const args = ['serve', '--listen', 'x', '--peers', 'a=h:1', '--peers', 'b=h:1', '--election-ms', 'y']
    assert.equal(await world.run(...args), 2)
    assert.match(
      world.stderr.text,
      /3 problems:\n.*--listen: [^]*--peers was specified 2 times[^]*--election-ms/,
    )
  })

  it('does not start with a misspelled variable', async () => {
    const world = fakeWorld({ env: { BALSA_JOINS: 'a:1' } })
    assert.equal(await world.run('serve'), 2)
    assert.match(world.stderr.text, /BALSA_JOINS is not a setting: did you mean BALSA_JOIN\?/)
  })

  it('does not start with limits that exceed the process heap', async () => {
    const world = fakeWorld({ heapBytes: 1024 ** 3 })
    assert.equal(await world.run('serve', '--max-unwritten-bytes', '32GiB'), 2)
    assert.match(world.stderr.text, /grow to 8576 MiB .* exceeds 1024 MiB.*--max-old-space-size=8576/)
  })

  it('reads the file given by --config or BALSA_CONFIG', async () => {
    const dir = temporaryDirectory()
    const path = join(dir, 'balsa.json')
    // Saved as Windows editors do. The BOM and CRLFs are not part of any value.
    await writeFile(path, '\ufeff{\r\n  "id": "x7",\r\n  "clusterName": "from-file"\r\n}\r\n')
    for (const [args, env] of [
      [['--config', path], {}],
      [[], { BALSA_CONFIG: path }],
    ] as const) {
      const node = fakeNode()
      const world = fakeWorld({ startNode: node.startNode, env })
      const exit = world.run('serve', ...args)
      await world.stdout.waitFor(/the node is up/)
      world.signals.emit('SIGTERM')
      assert.equal(await exit, 0)
      assert.equal(node.configs[0]!.id, 'x7')
      assert.equal(node.configs[0]!.clusterName, 'from-file')
    }
    await writeFile(path, '{"id": ')
    const broken = fakeWorld()
    assert.equal(await broken.run('serve', '--config', path), 2)
    assert.match(broken.stderr.text, /balsa\.json is not valid JSON/)
    const spoilt = fakeWorld({ env: { BALSA_CONFIG: `${path}\r` } })
    assert.equal(await spoilt.run('serve'), 2)
    assert.match(spoilt.stderr.text, /configuration file name contains an invisible carriage return/)
    const missing = fakeWorld()
    assert.equal(await missing.run('serve', '--config', join(dir, 'none.json')), 2)
    assert.match(missing.stderr.text, /cannot be read: no such file or directory.*Check --config/)
  })

  it('logs configuration warnings', async () => {
    const node = fakeNode()
    const world = fakeWorld({ startNode: node.startNode, env: { BALSA_CLUSTER_NAME: '"a"' } })
    const exit = world.run('serve')
    await world.stdout.waitFor(/the node is up/)
    world.signals.emit('SIGTERM')
    await exit
    assert.match(world.stdout.text, /"level":40.*includes literal quotes/)
  })
})
