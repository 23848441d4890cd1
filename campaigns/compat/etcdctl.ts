import assert from 'node:assert/strict'
import { execFile, spawn } from 'node:child_process'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { startEtcd } from '../../bench/clusters/etcd.ts'
import { temporaryDirectory } from '../../test/support/temporary-directory.ts'
import { until } from '../../test/support/until.ts'
import { etcdPrograms } from './go.ts'
import { startNode, type Checks, type Suite } from './suite.ts'

/** Runs the same etcdctl session against a fresh etcd and a fresh Balsa node, and compares each command's output. */
export const etcdctl: Suite = {
  name: 'etcdctl',
  needs: 'Go; 2 minutes, longer on the first run',
  isLong: true,
  known: {
    'get l1 --keys-only -w json': 'Balsa shows the lease, which etcd 3.7 omits by mistake',
  },
  run: compareSessions,
}

async function compareSessions(checks: Checks): Promise<void> {
  const programs = etcdPrograms()
  const program = join(programs, 'etcdctl')
  await using balsa = await startNode()
  await using etcd = await startEtcd({ nodes: 1, program: join(programs, 'etcd') })
  const sessions = [etcd.endpoints[0]!, balsa.nodes[0]!.clientAddress].map(
    (address) => new Session(program, address),
  )
  await Promise.all(sessions.map(runCommands))
  const [expected, actual] = sessions.map(({ transcript }) => transcript)
  for (const [i, { command, output }] of expected!.entries())
    await checks.check(command, () => assert.deepEqual(actual![i], { command, output }))
}

/** Runs every data command, with valid and invalid arguments. */
async function runCommands(session: Session): Promise<void> {
  await session.run(`
    put a1 va1 | put a2 va2 | put a3 va3 | put b1 vb1 | put c vc
    put a1 new --prev-kv | put a1 --ignore-value | put a2 x --ignore-lease | put nosuch --ignore-value | put '' x
    put a3 y --lease 123`)
  await session.command(['put', 'a2', 'two words', '-w', 'json'])
  await session.command(['put', 'stdin'], { input: 'from stdin' })
  await session.command(['put', '--', '-dash', 'v'])
  // Larger than an HTTP/2 stream window.
  await session.command(['put', 'zbig'], { input: 'x'.repeat(130_000) })
  await session.run('get zbig | del zbig')

  await session.run(`
    get a1 | get a1 -w json | get a1 -w fields | get a1 --hex | get a1 --print-value-only
    get nosuch | get nosuch -w json | get a c | get a --prefix --keys-only
    get '' --prefix --count-only -w fields | get b --from-key --limit 2 --keys-only
    get a --prefix --limit 2 -w json | get a --prefix --rev 3 | get a --prefix --rev 9999
    get a --prefix --order DESCEND | get a --prefix --sort-by MODIFY | get a --prefix --sort-by VERSION
    get a --prefix --sort-by VALUE --order DESCEND | get a --prefix --sort-by CREATE --order DESCEND
    get a --prefix --consistency s | get a --prefix --min-mod-rev 5 --keys-only
    get a --prefix --max-create-rev 3 --keys-only
    get a --prefix --max-mod-rev 8 --min-create-rev 2 --keys-only
    get a --prefix --stream | get a1 --stream -w json
    del a1 | del a1 | del a2 --prev-kv | del a --prefix -w json
    put d1 1 | put d2 2 | put e 3 | del d1 e --range | del d2 e | del d --prefix --prev-kv | del zz --from-key`)

  const swap = ['value("c") = "vc"', 'put c changed\nget c\ndel b1', 'put c no']
  await session.transaction(swap)
  await session.transaction(swap)
  await session.transaction(swap, '-w', 'json')
  const twice = 'create("f") = "0"\nversion("c") > "1"\nmod("c") > "2"'
  await session.transaction([twice, 'put f 1\nget f\ndel f', ''])
  await session.transaction(['create("n") = "0"', 'put n 1\nput n2 2', ''])
  await session.transaction(['version("n") > "5"', 'get n', 'get n\ndel n2\nget n2'], '-w', 'json')
  await session.transaction(['', 'put g 1\nput g 2', ''])
  await session.transaction(['bad("c") = "0"', 'get c', ''])
  await session.run('get c -w json')

  await session.lease(100)
  await session.run(`
    lease grant 0 | lease grant 100 | put l1 v --lease LEASE1 | put l2 v --lease LEASE1
    lease timetolive LEASE1 | lease timetolive LEASE1 --keys | lease timetolive LEASE1 --keys -w json
    get l1 -w json | get l1 --keys-only -w json | put l1 w --ignore-lease | get l1 -w json
    put l2 plain | lease timetolive LEASE1 --keys | lease keep-alive --once LEASE1
    lease keep-alive --once 123 | lease timetolive 123 | lease revoke 123 | lease revoke LEASE1
    get l --prefix | lease timetolive LEASE1`)
  await session.lease(2)
  await session.run('put short v --lease LEASE2')
  await until('the lease to expire', async () => (await session.query('get', 'short')).stdout === '')
  await session.run('get short -w json | lease timetolive LEASE2 | lease list')

  // A watch from a past revision delivers all its events immediately.
  const ms = 2000
  await session.run(
    `watch a --prefix --rev 1 | watch a1 --rev 3 --prev-kv | watch c --rev 2 -w json | watch a c --rev 2`,
    { ms },
  )
  const event = 'echo $ETCD_WATCH_EVENT_TYPE $ETCD_WATCH_KEY $ETCD_WATCH_VALUE $ETCD_WATCH_REVISION'
  await session.command(['watch', 'l1', '--rev', '1', '--prev-kv', '--', 'sh', '-c', event], { ms })
  const live = session.run('watch live', { ms: 4000 })
  await setTimeout(1000)
  for (const value of ['1', '2', '3']) await session.query('put', 'live', value)
  await session.query('del', 'live')
  await live
  await session.run(`
    compaction 10 | compaction 10 | compaction 5 | compaction 99999
    get a --prefix --rev 9 | get a --prefix --rev 12`)
  await session.run('watch a --prefix --rev 3', { ms })
  await session.run('compaction 20 --physical')

  await session.run('lock m -- echo held')
  await session.command(['lock', 'm', '--ttl', '5', '--', 'sh', '-c', 'exit 3'])
  await session.during(['lock', 'm2'], () => session.run('lock m2', { ms }))
  await session.run('lock m2 echo free')
  await session.during(['elect', 'el', 'me'], () => session.run('elect el -l | elect el other', { ms }))
  await session.run('elect el after', { ms })

  await session.run(`
    endpoint health | endpoint health -w json | endpoint status -w json | endpoint status | endpoint hashkv
    member list | member list -w json | alarm list | alarm disarm | defrag | move-leader 123`)
  await session.command(['snapshot', 'save', 's.db'])

  await session.query('put', 'mir/1', 'a')
  await session.query('put', 'mir/2', 'b')
  await session.run(`make-mirror --prefix mir/ --dest-prefix copy/ ${session.address}`, { ms: 3000 })
  await session.run(`get copy/ --prefix | get '' --prefix --keys-only`)
  await session.run(`
    user add u:pw | user add u:pw | role add r | role grant-permission r readwrite p --prefix
    user grant-role u r | user get u --detail | role get r | role list | user list | auth status -w json
    auth enable | user delete u | role delete r | role delete r`)
}

interface Output {
  readonly code: number | string
  readonly stdout: string
  readonly stderr: string
}

interface CommandOptions {
  readonly input?: string
  /** Stops the command after this time. */
  readonly ms?: number
}

/** Runs commands against one server and records their output. */
class Session {
  readonly transcript: { readonly command: string; readonly output: Output }[] = []
  readonly address: string
  readonly #program: string
  readonly #dir = temporaryDirectory()
  readonly #leases: string[] = []

  constructor(program: string, address: string) {
    this.#program = program
    this.address = address
  }

  /** Runs commands in sequence. They are separated by newlines or `|`. */
  async run(commands: string, options?: CommandOptions): Promise<void> {
    for (const command of commands.split(/[|\n]/).map((text) => text.trim()))
      if (command !== '')
        await this.command(
          command.split(' ').map((word) => (word === "''" ? '' : word)),
          options,
        )
  }

  async command(args: readonly string[], options?: CommandOptions): Promise<void> {
    const place = this.transcript.length
    // Reserve the slot now, because a long command may finish after the next one.
    this.transcript.push({ command: '', output: { code: 0, stdout: '', stderr: '' } })
    const { code, stdout, stderr } = await this.#execute(args, options)
    const command = this.#masked(args.map((arg) => (/^[\w./:=-]+$/.test(arg) ? arg : `'${arg}'`)).join(' '))
    this.transcript[place] = {
      command,
      output: { code, stdout: this.#masked(stdout), stderr: this.#masked(stderr) },
    }
  }

  /** @param parts the conditions, the success branch and the failure branch, each with one item per line */
  transaction(parts: readonly string[], ...flags: readonly string[]): Promise<void> {
    const input = parts.map((part) => (part === '' ? '\n' : `${part}\n\n`)).join('')
    return this.command(['txn', ...flags], { input })
  }

  /** Grants a lease, which later commands refer to as LEASE1 or LEASE2. */
  async lease(seconds: number): Promise<void> {
    const { stdout } = await this.query('lease', 'grant', `${seconds}`)
    this.#leases.push(/^lease ([0-9a-f]+) granted/.exec(stdout)![1]!)
  }

  /** Runs a command in the background, and starts `others` once it has acquired its lock or leadership. */
  async during(args: readonly string[], others: () => Promise<void>): Promise<void> {
    const holder = spawn(this.#program, ['--endpoints', this.address, ...args], {
      stdio: ['ignore', 'pipe', 'ignore'],
    })
    const ended = new Promise((resolve) => holder.once('exit', resolve))
    await new Promise((resolve) => holder.stdout.once('data', resolve))
    await others()
    holder.kill('SIGINT')
    await ended
  }

  /** Runs a command whose output is not compared. */
  query(...args: readonly string[]): Promise<Output> {
    return this.#execute(args)
  }

  #execute(args: readonly string[], { input = '', ms = 20_000 }: CommandOptions = {}): Promise<Output> {
    const known = args.map((arg) =>
      arg.replace(/^LEASE(\d)$/, (_, n: string) => this.#leases[Number(n) - 1]!),
    )
    const how = { cwd: this.#dir, timeout: ms, maxBuffer: 1 << 24 }
    return new Promise((resolve) => {
      const child = execFile(
        this.#program,
        ['--endpoints', this.address, ...known],
        how,
        (error, stdout, stderr) =>
          resolve({ code: error === null ? 0 : (error.signal ?? error.code ?? '?'), stdout, stderr }),
      )
      child.stdin!.on('error', () => {})
      child.stdin!.end(input)
    })
  }

  /** Masks what varies between clusters: ids, sizes and times. */
  #masked(text: string): string {
    let masked = text.replaceAll(this.address, 'ENDPOINT')
    for (const [i, id] of this.#leases.entries())
      masked = masked.replaceAll(id, `LEASE${i + 1}`).replaceAll(`${BigInt(`0x${id}`)}`, `LEASE${i + 1}`)
    return masked
      .replace(/"(\w+_id|raft_term|id|leader|hash|compact_hash|raft\w+|dbSize\w*|ttl)":\d+/gi, '"$1":N')
      .replace(/^("(ClusterID|MemberID|RaftTerm|Hash|ID)" : )\d+/gm, '$1N')
      .replace(/remaining\(\d+/g, 'remaining(N')
      .replace(/(took =? ?|"took":")[\d.]+[mµ]?s/g, '$1T')
      .replace(/^\{"level":"info".*?"msg":("[^"]*").*/gm, 'LOG $1')
      .replace(/^\{"level":.*?"error":/gm, 'LOG ')
      .replace(/\d+(\.\d+)? (GB|kB|MB|B)\b/g, 'SIZE')
      .replace(/^(ENDPOINT, )\d+(?=,)/gm, '$1HASH')
      .replace(/\d+%(.*(true|false)), \d+, \d+, \d+,/g, 'SHARE$1, TERM, INDEX, APPLIED,')
      .replace(/\b[0-9a-f]{12,16}\b/g, 'ID')
      .replace(/http:\/\/[^",\]]+/g, 'URL')
      .replace('[l2 l1]', '[l1 l2]')
      .replace('"bDI=","bDE="', '"bDE=","bDI="')
  }
}
