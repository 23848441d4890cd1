// Runs every command that calls a cluster, with a first endpoint that cannot serve it.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import type { Command } from 'commander'
import { fullNameOf } from '../../src/cli/examples.ts'
import { COMMANDS } from '../../src/cli/program.ts'
import { addCommands, newProgram } from '../../src/cli/run.ts'
import { helloOf } from '../../src/client/dispatch/node-stream.ts'
import { grpcConnector } from '../../src/client/network/grpc-connector.ts'
import { systemClock } from '../../src/common/clock.ts'
import { MockProxy } from '../client/mock-proxy.ts'
import { allFeatures, type LiveNode, peersOf, launchMember } from '../support/live-cluster.ts'
import { reservePorts } from '../support/ports.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { until } from '../support/until.ts'
import { balsa } from './support/balsa.ts'
import {
  CONCURRENT,
  EXCLUSIVE,
  prepareForCommands,
  runEveryCommand,
  TIMEOUT_MS,
} from './support/every-command.ts'
import { fakeWorld } from './support/fake-context.ts'

/** These ignore `--endpoints`, except that `recover` may fetch a backup, with the same function as `backup`. */
const LOCAL = /^(serve|cluster|certs|keygen|restore|recover|check|chaos|maelstrom|backup verify)\b/

/** These only have subcommands. */
const GROUPS = ['job', 'lease', 'quota', 'archive', 'auth', 'issuer', 'rate-limit']

const NEWER_METHODS = /^\/balsa\.v1\.Cluster\/(?!Status|Members|TransferLeadership)/
const UNIMPLEMENTED = { headers: { ':status': 200, 'content-type': 'application/grpc', 'grpc-status': 12 } }

function namesUnder(parent: Command): string[] {
  return parent.commands.flatMap((command) => [fullNameOf(command), ...namesUnder(command)])
}

describe('a command whose first endpoint is impaired', () => {
  const first = { closed: '', silent: '', leaderless: '', old: '' }
  const silent = createServer((socket) =>
    socket
      .on('error', () => {})
      .resume()
      .unref(),
  )
  let nodes: LiveNode[]
  let old: MockProxy
  let unused: string

  before(async () => {
    const [dir, peers] = [temporaryDirectory(), await peersOf(3)]
    // The long election timeouts keep n1 the leader.
    const start = (id: string, addresses = peers, electionMs = id === 'n1' ? '2000' : '20000') =>
      launchMember({ id, dir: join(dir, id), peers: addresses, clusterName: 'balsa' }, { electionMs })
    nodes = await Promise.all(['n1', 'n2', 'n3'].map((id) => start(id)))
    await allFeatures(nodes)
    await prepareForCommands(nodes[0]!.clientAddress)
    // With other peer addresses, n3 is cut off.
    await nodes[2]!.stop()
    nodes[2] = await start('n3', await peersOf(3), '1000')
    old = await MockProxy.start(nodes[0]!.clientAddress, (headers) =>
      NEWER_METHODS.test(headers[':path']!) ? UNIMPLEMENTED : undefined,
    )
    await once(silent.listen(0, '127.0.0.1'), 'listening')
    const ports = await reservePorts(2)
    unused = `127.0.0.1:${ports[0]}`
    first.closed = `127.0.0.1:${ports[1]}`
    first.silent = `127.0.0.1:${(silent.address() as AddressInfo).port}`
    first.leaderless = nodes[2].clientAddress
    first.old = old.address
  })
  after(async () => {
    silent.close()
    await old[Symbol.asyncDispose]()
    await Promise.all(nodes.map((node) => node.stop()))
  })

  it('has a row, whichever it is', async () => {
    const { context } = fakeWorld()
    const program = newProgram(context)
    await addCommands(program, { context, exitCode: 0 }, COMMANDS)
    const names = namesUnder(program)
    const lines = [...CONCURRENT.flat(), ...EXCLUSIVE].map((row) => (typeof row === 'string' ? row : row[0]))
    const tested = lines.map((line) => names.findLast((name) => `${line} `.startsWith(`${name} `)))
    assert.deepEqual(
      names.filter((name) => !tested.includes(name) && !LOCAL.test(name)),
      GROUPS,
    )
  })

  it('is tested against a node that has no leader, and says that it is stale', async () => {
    const { errors } = await balsa('--endpoints', first.leaderless, 'follow', '--promote')
    assert.match(errors, /no leader is known/)
    await until('a stale hello', async () => {
      const hello = await helloOf(grpcConnector(), systemClock(), first.leaderless, TIMEOUT_MS)
      return !(hello instanceof Error) && hello.isStale === true
    })
  })

  for (const fault of ['closed', 'silent', 'leaderless', 'old'] as const)
    it(`uses another one if the first is ${fault}`, async () => {
      const endpoints = [first[fault], nodes[1]!.clientAddress, nodes[0]!.clientAddress].join()
      assert.deepEqual(await runEveryCommand({ name: fault, endpoints, unused }), [])
    })
})
