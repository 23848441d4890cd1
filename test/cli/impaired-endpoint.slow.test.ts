// Runs every command that calls a cluster, with a first endpoint that cannot serve it.
import assert from 'node:assert/strict'
import { generateKeyPairSync } from 'node:crypto'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { type AddressInfo, createServer } from 'node:net'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import type { Command } from 'commander'
import { fullNameOf } from '../../src/cli/examples.ts'
import { COMMANDS } from '../../src/cli/program.ts'
import { addCommands, newProgram } from '../../src/cli/run.ts'
import { BalsaClient } from '../../src/client/client.ts'
import { helloOf } from '../../src/client/dispatch/node-stream.ts'
import { grpcConnector } from '../../src/client/runtime.ts'
import { systemClock } from '../../src/clock.ts'
import { MockProxy } from '../client/mock-proxy.ts'
import { allFeatures, type LiveNode, peersOf, startMember } from '../support/live-cluster.ts'
import { reservePorts } from '../support/ports.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { until } from '../support/until.ts'
import { balsa, balsaIn, realWorld } from './support/balsa.ts'
import { fakeWorld } from './support/fake-context.ts'

/** A command line that must succeed, or one with output that only the cluster can have caused. */
type Row = string | readonly [line: string, output: RegExp]

/**
 * The lists run concurrently, and the rows of each in order. `@` is a name, and `DIR` a directory, for each fault.
 * `_` is a space within an argument.
 */
const CONCURRENT: readonly (readonly Row[])[] = [
  ['put @/a 1', 'get @/a', 'history @/a', 'cas @/a 1 2', 'copy @/ @2/', 'move @2/ @3/', 'delete @/a'],
  [
    'incr @n',
    'export @n DIR/keys.jsonl',
    'import DIR/keys.jsonl',
    ['watch first --from-revision 2', /ready/],
  ],
  ['ls', 'count', 'du', 'changes --from-revision 2', 'transaction {"then":[{"increment":"@t"}]}'],
  ['lock @l -- NODE -v', 'lock ls', 'elect @e -- NODE -v'],
  ['once @j -- NODE -v', 'job ls', 'job forget @j'],
  ['lease ls', ['lease show 1', /not found/], ['lease revoke 1', /not found/]],
  [['status', /n1 .*leader/]],
  [['top --once', /n1 .*leader/]],
  [['health --live', / SERVING/]],
  [
    ['follow', /not following/],
    ['follow --promote', /not a standby/],
  ],
  ['log-level silent --node n2'],
  [['clients --json', /"n1-\d+"/], 'clients slow', ['clients kill n1-999999', /is not connected/]],
  ['quota set @q/ --keys 1', 'quota ls', 'quota rm @q/'],
  ['rate-limit set @ --requests 1', 'rate-limit ls', 'rate-limit rm @'],
  [
    'backup DIR/backup',
    'compact 1',
    ['shell', /^ready$/m],
    ['completion bash --line balsa_--timeout_30s_get_fir', /^st$/m],
  ],
  [
    'archive start DIR/archive --archive-lag 100ms',
    ['archive status', /^The archive in/],
    'archive log',
    'archive get first',
    'archive verify',
    'archive stop',
  ],
  [
    'members',
    'members add @ --peer-address UNUSED --force',
    'members update @ --client-address UNUSED',
    ['members promote nobody', /not a member/],
    ['members replace nobody', /not a member/],
    'members remove @ --force',
  ],
  ['role add @', 'role grant @ read k', 'role', 'role revoke @ k', 'role delete @'],
  [
    'user add @ --no-password',
    'user grant @ root',
    'user revoke @ root',
    'user password @ long-password',
    'user delete @',
  ],
  ['user', 'auth status', 'auth keys', ['auth withdraw-key 1', /no .*key/], 'auth refuse-old-tokens'],
  [
    'issuer add @ --url https://UNUSED --audience balsa --jwks DIR/jwks.json',
    'issuer bind @ --role root --claim sub=ada',
    'issuer ls',
    ['issuer explain e30.e30.e30', /^Refused/],
    'issuer unbind @ --role root --claim sub=ada',
    'issuer rm @',
  ],
]

/** These would disturb the others. `LAST` is the output of the previous row. */
const EXCLUSIVE: readonly Row[] = [
  'transfer-leader n1',
  'auth enable',
  'user token --user root:long-password',
  'user revoke-token LAST --user root:long-password',
  'auth disable --user root:long-password',
]

/** These ignore `--endpoints`, except that `recover` may fetch a backup, with the same function as `backup`. */
const LOCAL = /^(serve|cluster|certs|keygen|restore|recover|check|chaos|maelstrom|backup verify)\b/

/** These only have subcommands. */
const GROUPS = ['job', 'lease', 'quota', 'archive', 'auth', 'issuer', 'rate-limit']

const NEWER_METHODS = /^\/balsa\.v1\.Cluster\/(?!Status|Members|TransferLeadership)/
const UNIMPLEMENTED = { headers: { ':status': 200, 'content-type': 'application/grpc', 'grpc-status': 12 } }

/** So long that a busy machine does not matter. A command that waits for it at the first endpoint fails. */
const TIMEOUT_MS = 30_000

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
      startMember({ id, dir: join(dir, id), peers: addresses, clusterName: 'balsa' }, { electionMs })
    nodes = await Promise.all(['n1', 'n2', 'n3'].map((id) => start(id)))
    await allFeatures(nodes)
    for (const line of [
      'transfer-leader n1',
      'put first 1',
      'put first ready',
      'user add root long-password',
    ])
      await balsa('--endpoints', nodes[0]!.clientAddress, '--timeout', '1m', ...line.split(' '))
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

  /** Returns the failures. */
  async function runRows(rows: readonly Row[], fault: keyof typeof first, dir: string): Promise<string[]> {
    const endpoints = [first[fault], nodes[1]!.clientAddress, nodes[0]!.clientAddress].join()
    const words: Record<string, string> = {
      '@': fault,
      _: ' ',
      DIR: dir,
      NODE: process.execPath,
      UNUSED: unused,
    }
    const failures: string[] = []
    for (const row of rows) {
      const [line, output] = typeof row === 'string' ? [row] : row
      const args = line.split(' ').map((word) => word.replace(/[@_]|[A-Z]+/g, (name) => words[name]!))
      let client: BalsaClient | undefined
      const world = realWorld({
        connect: async (options) => (client = new BalsaClient(options)),
        env: { BALSA_ENDPOINTS: endpoints },
        stdin: 'get first\n',
      })
      if (args[0] === 'watch') void world.stdout.waitFor(output!).then(() => void client?.close())
      // These report on every endpoint, so they wait for a silent one.
      const timeoutMs = args[0] === 'health' || args[0] === 'top' ? 4000 : TIMEOUT_MS
      const timer = setTimeout(() => {
        failures.push(`${line}: waited for the timeout`)
        void client?.close()
      }, TIMEOUT_MS)
      const { exitCode, text, errors } = await balsaIn(world, '--timeout', `${timeoutMs}ms`, ...args)
      clearTimeout(timer)
      if (!(output?.test(text + errors) ?? exitCode === 0))
        failures.push(`${line}: ${exitCode} ${text}${errors}`)
      words.LAST = text.trim()
    }
    return failures
  }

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
      const dir = temporaryDirectory()
      const key = generateKeyPairSync('ec', { namedCurve: 'P-256' }).publicKey.export({ format: 'jwk' })
      writeFileSync(join(dir, 'jwks.json'), JSON.stringify({ keys: [key] }))
      const failures: string[] = []
      const remaining = CONCURRENT.values()
      const work = async (): Promise<void> => {
        for (const rows of remaining) failures.push(...(await runRows(rows, fault, dir)))
      }
      // With more, a busy machine would miss the fixed timeout of `status`.
      await Promise.all(Array.from({ length: 3 }, work))
      assert.deepEqual([...failures, ...(await runRows(EXCLUSIVE, fault, dir))], [])
    })
})
