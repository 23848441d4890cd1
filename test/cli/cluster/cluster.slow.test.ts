import assert from 'node:assert/strict'
import { spawn, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { createServer, type AddressInfo } from 'node:net'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { fileURLToPath } from 'node:url'
import { RUN_TYPESCRIPT } from '../../../scripts/lib/typescript.mjs'
import { layoutCluster } from '../../../src/cli/cluster/layout.ts'
import { lastError, startupProgress } from '../../../src/cli/cluster/log-tail.ts'
import { Supervisor } from '../../../src/cli/cluster/supervisor.ts'
import { quote } from '../../../src/cli/input/shell-words.ts'
import { needs } from '../../support/needs.ts'
import { reservePorts } from '../../support/ports.ts'
import {
  clusterFile,
  closed,
  connected,
  FAKE_NODE,
  statusOf,
  withLocalWorld,
} from '../support/local-cluster.ts'
import { until } from '../../support/until.ts'

const ready = /The cluster is ready: n1 is the leader \(term 1\)\./

describe('balsa cluster start', () => {
  it('starts three nodes, reports the leader and example commands, and stops them all on a signal', () =>
    withLocalWorld(async (local) => {
      local.status = statusOf(null, {})
      const { world, exit } = local.start()
      await world.stdout.waitFor(/n3 {2}127/)
      assert.doesNotMatch(world.stdout.text, /ready/)
      const nodes = clusterFile(local.dir)
      assert.deepEqual(
        nodes.map(({ id }) => id),
        ['n1', 'n2', 'n3'],
      )
      const ports = nodes.map(({ clientAddress }) => Number(clientAddress.split(':')[1]))
      const first = ports[0]!
      assert.deepEqual(ports, [first, first + 1, first + 2])
      assert.deepEqual(
        nodes.map(({ peerAddress }) => peerAddress),
        ports.map((port) => `127.0.0.1:${port + 1000}`),
      )
      assert.deepEqual(
        nodes.map(({ dataDir }) => dataDir),
        nodes.map(({ id }) => join(local.dir, id)),
      )
      const sockets = await Promise.all(nodes.map(({ clientAddress }) => connected(clientAddress)))

      local.status = statusOf('n1', {})
      const text = await world.stdout.waitFor(/Ctrl-C to stop/)
      assert.match(text, ready)
      const endpoints = nodes.map(({ clientAddress }) => clientAddress).join(',')
      assert.equal(
        /^ {2}.*node.* .*fake-node\.mjs'? put greeting hello --endpoints (.*)$/m.exec(text)?.[1],
        endpoints,
        text,
      )
      assert.ok(text.includes(`\n  http://${nodes[0]!.clientAddress}/console\n`), text)
      assert.doesNotMatch(text, /existing data/)

      world.signals.emit('SIGINT')
      assert.equal(await exit, 0)
      assert.match(world.stdout.text, /Stopped\.\n$/)
      assert.doesNotMatch(world.stdout.text, /exited|killed/)
      await Promise.all(sockets.map(closed))
      assert.equal(world.open, 0)
    }))

  it("reports a node's exit, its last error and how to restart it, and then its return", needs('posix'), () =>
    withLocalWorld(async (local) => {
      const { world } = local.start()
      await world.stdout.waitFor(ready)
      const [n1, n2] = pids(local.dir)
      process.kill(n1.pid, 'SIGKILL')
      local.status = statusOf('n3', { n1: n1.pid, n2: n2.pid, n3: 1 }, 2)
      await world.stdout.waitFor(/n1 \(pid \d+\) was killed by SIGKILL\.\nThe cluster continues with 2 of 3/)
      await world.stdout.waitFor(/n3 is now the leader \(term 2\)/)
      process.kill(n2.pid, 'SIGKILL')
      await world.stdout.waitFor(
        /n2 .* was killed by SIGKILL\.\nOnly 1 of 3 nodes are running.* until 2 are up/,
      )
      assert.ok(world.stdout.text.includes(`\n  ${n2.restartCommand}\n`))
      const polls = world.calls.length
      await until('two more polls', () => world.calls.length >= polls + 2)
      assert.doesNotMatch(world.stdout.text, /Only 1 of 3.*is now the leader/s)
      // Neither was restarted.
      assert.deepEqual(
        clusterFile(local.dir).map(({ pid }) => pid),
        [n1.pid, n2.pid, clusterFile(local.dir)[2]!.pid],
      )

      const byHand = spawn('sh', ['-c', `exec ${n2.restartCommand}`], { stdio: ['ignore', 'pipe', 'ignore'] })
      try {
        await once(byHand.stdout, 'data')
        local.status = statusOf('n3', { n1: null, n2: byHand.pid!, n3: 1 }, 2)
        await world.stdout.waitFor(new RegExp(`n2 is back \\(pid ${byHand.pid}, started manually\\)`))
        assert.equal(clusterFile(local.dir)[1]!.pid, byHand.pid)
        world.signals.emit('SIGTERM')
        await world.stdout.waitFor(/n2 was started manually and is still running/)
        assert.equal(byHand.exitCode, null)
      } finally {
        byHand.kill('SIGKILL')
        await once(byHand, 'exit')
      }
    }),
  )

  it('tracks a node that is repeatedly restarted by hand, even after its own exit', needs('posix'), () =>
    withLocalWorld(async (local) => {
      const { world, exit } = local.start()
      await world.stdout.waitFor(ready)
      const node = clusterFile(local.dir)[1]!
      const byHand: ChildProcess[] = []
      const startAgain = async (): Promise<number> => {
        const child = spawn('sh', ['-c', `exec ${node.restartCommand}`], { stdio: 'ignore' })
        byHand.push(child)
        ;(await connected(node.clientAddress)).destroy()
        local.status = statusOf('n3', { n2: child.pid! })
        return child.pid!
      }
      const end = async (child: ChildProcess) => {
        child.kill('SIGKILL')
        await once(child, 'exit')
      }
      try {
        const socket = await connected(node.clientAddress)
        process.kill(node.pid!, 'SIGKILL')
        await closed(socket)
        const first = await startAgain()
        await world.stdout.waitFor(new RegExp(`n2 is back \\(pid ${first}, started manually\\)`))
        local.status = statusOf('n3', {})
        await end(byHand[0]!)
        await world.stdout.waitFor(
          new RegExp(`n2 \\(pid ${first}\\) exited .*\\nThe cluster continues with 2 of 3`),
        )
        const second = await startAgain()
        await world.stdout.waitFor(new RegExp(`n2 is back \\(pid ${second}, started manually\\)`))
        assert.equal(clusterFile(local.dir)[1]!.pid, second)
        await end(byHand[1]!)
        // As far as the cluster can tell, this starts at the same instant the previous one exited.
        const third = await startAgain()
        world.signals.emit('SIGINT')
        assert.equal(await exit, 0)
        assert.match(
          world.stdout.text,
          new RegExp(`n2 was started manually and is still running .* kill ${third}\\n`),
        )

        await end(byHand[2]!)
        const last = await startAgain()
        const again = local.start()
        assert.equal(await again.exit, 2)
        assert.match(
          again.world.stderr.text,
          new RegExp(`already running in .*: n2 \\(pid ${last}\\)[^]*\`kill ${last}\``),
        )
      } finally {
        for (const child of byHand) child.kill('SIGKILL')
      }
    }),
  )

  it('continues if one node cannot start', () =>
    withLocalWorld(async (local) => {
      local.status = statusOf(null, {})
      const { world } = local.start([], { FAKE_FAIL: 'n2' })
      const text = await world.stdout.waitFor(/To restart it/)
      assert.match(
        text,
        /n2 .*exited with code 4\.\n {2}the node could not start: the log ends below its mark\n/,
      )
      local.status = statusOf('n1', {})
      await world.stdout.waitFor(ready)
    }))

  it("exits with the nodes' exit code if no majority comes up", () =>
    withLocalWorld(async (local) => {
      local.status = statusOf(null, {})
      const { world, exit } = local.start([], { FAKE_FAIL: 'n2,n3' })
      assert.equal(await exit, 4)
      assert.match(world.stdout.text, /Could not start a majority of the nodes\. Log: .*\.log/)
      await assert.rejects(connectOnce(clusterFile(local.dir)[0]!.clientAddress), { code: 'ECONNREFUSED' })
    }))

  it('resumes a directory with its existing number of nodes, and reports that', () =>
    withLocalWorld(async (local) => {
      const first = local.start(['--nodes', '2'])
      await first.world.stdout.waitFor(ready)
      first.world.signals.emit('SIGTERM')
      await first.exit

      const second = local.start()
      await second.world.stdout.waitFor(ready)
      assert.match(second.world.stdout.text, /2 nodes on this machine[^]*continues with its existing data/)
      second.world.signals.emit('SIGTERM')
      await second.exit

      const other = local.start(['--nodes', '3'])
      assert.equal(await other.exit, 2)
      assert.match(other.world.stderr.text, /holds a cluster of 2 nodes, not 3\. .*without --nodes.*--dir/)
    }))

  it('explains how to use a cluster that is already running from the directory', () =>
    withLocalWorld(async (local) => {
      const first = local.start()
      await first.world.stdout.waitFor(ready)
      const [n1] = clusterFile(local.dir)
      ;(await connected(n1!.clientAddress)).destroy()
      const second = local.start()
      assert.equal(await second.exit, 2)
      assert.match(second.world.stderr.text, new RegExp(`already running in .*: n1 \\(pid ${n1!.pid}\\)`))
      assert.match(second.world.stderr.text, /fake-node\.mjs'? put greeting hello[^]*Ctrl-C/)
      assert.equal(clusterFile(local.dir)[0]!.pid, n1!.pid)
    }))

  it('reports a port in use and how to fix it before starting anything', () =>
    withLocalWorld(async (local) => {
      const server = createServer()
      server.listen(0, '127.0.0.1')
      await once(server, 'listening')
      const { port } = server.address() as AddressInfo
      try {
        for (const [base, words] of [
          [port - 1, `${port} \\(the client port of n2\\)`],
          [port - 1002, `${port} \\(the peer port of n3\\)`],
        ] as const) {
          const { world, exit } = local.start(['--base-port', String(base)])
          assert.equal(await exit, 2)
          assert.match(world.stderr.text, new RegExp(`in use: .*${words}.*--base-port (\\d+|<port>)`))
          assert.equal(world.stdout.text, '')
          assert.throws(() => clusterFile(local.dir), { code: 'ENOENT' })
        }
      } finally {
        server.close()
      }
    }))

  it('detects invalid settings before starting anything, and passes valid ones to the nodes', () =>
    withLocalWorld(async (local) => {
      const wrong = local.start([], { BALSA_HEARTBEAT_MS: '900', BALSA_ELECTION_MS: '1000' })
      assert.equal(await wrong.exit, 2)
      assert.match(wrong.world.stderr.text, /three heartbeats of 900 ms/)
      const large = local.start([], { BALSA_MAX_UNWRITTEN_BYTES: '64GiB' })
      assert.equal(await large.exit, 2)
      assert.match(large.world.stderr.text, /the heap exceeds 4096 MiB/)

      const { world } = local.start([], { BALSA_HEARTBEAT_MS: '50', BALSA_ID: 'nx', BALSA_ADVERTISE: 'h:1' })
      await world.stdout.waitFor(ready)
      const [n1] = clusterFile(local.dir)
      ;(await connected(n1!.clientAddress)).destroy()
      assert.match(n1!.restartCommand, / serve --id n1 .* --heartbeat-ms 50$/)
      const log = JSON.parse(readFileSync(join(local.dir, 'n1.log'), 'utf8')) as {
        args: string[]
        env: unknown
      }
      assert.equal(log.env, null)
      assert.deepEqual(log.args.slice(-3), ['--heartbeat-ms', '50', '--with-parent'])
    }))

  it('rejects a cluster.json that it did not create', () =>
    withLocalWorld(async (local) => {
      writeFileSync(join(local.dir, 'cluster.json'), '{"nodes": 3}')
      const { world, exit } = local.start()
      assert.equal(await exit, 2)
      assert.match(world.stderr.text, /cluster\.json was not written by .*delete that file/)
    }))

  for (const args of [
    ['--nodes', '0'],
    ['--nodes', 'x'],
    ['--base-port', '65000'],
  ]) {
    it(`refuses ${args.join(' ')}`, () =>
      withLocalWorld(async (local) => {
        const { world, exit } = local.start(args)
        assert.equal(await exit, 2)
        assert.match(world.stderr.text, new RegExp(`${args[0]}.*an integer from`))
      }))
  }

  it('stops its nodes when it is killed', () =>
    withLocalWorld(async (local) => {
      const script = fileURLToPath(new URL('../support/supervise.ts', import.meta.url))
      const supervisor = spawn(process.execPath, [...RUN_TYPESCRIPT, script, local.dir], {
        stdio: ['pipe', 'pipe', 'inherit'],
      })
      try {
        // Closing standard input does not stop it.
        supervisor.stdin.end()
        let text = ''
        while (!text.includes('Ctrl-C to stop')) {
          const [chunk] = (await once(supervisor.stdout, 'data')) as [Buffer]
          text += chunk.toString()
        }
        const addresses = clusterFile(local.dir).map(({ clientAddress }) => clientAddress)
        const sockets = await Promise.all(addresses.map(connected))
        supervisor.kill('SIGKILL')
        await Promise.all(sockets.map(closed))
      } finally {
        supervisor.kill('SIGKILL')
      }
    }))
})

/** The first two nodes, whose processes were started. */
function pids(dir: string): [{ pid: number }, { pid: number; restartCommand: string }] {
  const [n1, n2] = clusterFile(dir)
  return [{ pid: n1?.pid ?? 0 }, { pid: n2?.pid ?? 0, restartCommand: n2?.restartCommand ?? '' }]
}

function connectOnce(address: string): Promise<unknown> {
  const [host, port] = address.split(':')
  return fetch(`http://${host}:${port}`).catch((error: Error) => Promise.reject(error.cause))
}

describe('the supervisor', () => {
  it('kills a node that does not stop within the grace period, without reporting a crash', () =>
    withLocalWorld(async (local) => {
      const [port] = (await reservePorts(1)) as [number]
      const env = { PATH: process.env.PATH, FAKE_STUBBORN: 'n1' }
      const nodes = layoutCluster({ nodes: 1, dir: local.dir, basePort: port, self: FAKE_NODE, env: {} })
      const deaths: unknown[] = []
      const supervisor = new Supervisor({
        nodes,
        self: FAKE_NODE,
        env,
        graceMs: 50,
        onDeath: (death) => deaths.push(death),
      })
      supervisor.start()
      assert.equal(supervisor.alive, 1)
      const socket = await connected(nodes[0]!.clientAddress)
      await supervisor.stop()
      await closed(socket)
      assert.equal(supervisor.alive, 0)
      assert.deepEqual(deaths, [])
    }))

  it('reports a program that cannot be started', () =>
    withLocalWorld(async (local) => {
      const self = [join(local.dir, 'no-such-node')] as const
      const nodes = layoutCluster({ nodes: 1, dir: local.dir, basePort: 1, self, env: {} })
      const how = await new Promise<string>((resolve) => {
        const onDeath = (death: { how: string }) => resolve(death.how)
        new Supervisor({ nodes, self, env: {}, graceMs: 50, onDeath }).start()
      })
      assert.match(how, /could not be started: command not found/)
    }))
})

describe('a shell command line', () => {
  it('quotes arguments that a shell would split', () => {
    assert.equal(quote('/a/b-c_1.js'), '/a/b-c_1.js')
    assert.equal(quote("it's $HOME"), `'it'\\''s $HOME'`)
    assert.equal(quote(''), "''")
  })
})

describe("the tail of a node's log", () => {
  it('is the last error, or else the non-JSON output, from the current run only', () =>
    withLocalWorld(async (local) => {
      const path = join(local.dir, 'n1.log')
      const info = '{"level":30,"msg":"up"}\n'
      const error = '{"level":50,"msg":"the disk failed","err":{"message":"EIO"}}\n'
      writeFileSync(path, error + info)
      assert.equal(lastError(path, 0), 'the disk failed: EIO')
      assert.equal(lastError(path, error.length), undefined)
      writeFileSync(path, `${info}a\nb\nError: c\n    at d\n`)
      assert.equal(lastError(path, 0), 'b\nError: c\n    at d')
      assert.equal(lastError(join(local.dir, 'none.log'), 0), undefined)
      return Promise.resolve()
    }))

  it('reports startup progress as long as that is the latest message', () =>
    withLocalWorld(async (local) => {
      const path = join(local.dir, 'n1.log')
      const line = JSON.stringify({ level: 30, pid: 7, starting: 'reading the log', percent: 45 })
      writeFileSync(path, `older\n${line}\n`)
      assert.equal(startupProgress(path, 7), 'reading the log, 45%')
      assert.equal(startupProgress(path, 8), undefined, 'the line of an earlier process')
      writeFileSync(path, `${line}\n{"level":30,"pid":7,"msg":"the node is up"}\n`)
      assert.equal(startupProgress(path, 7), undefined)
      writeFileSync(path, `${line}\n{"level":30,"pi`)
      assert.equal(startupProgress(path, 7), undefined, 'half a line')
      return Promise.resolve()
    }))
})
