import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { runInThisContext } from 'node:vm'
import { fileURLToPath } from 'node:url'
import { BalsaClient, type Change } from '../../src/index.ts'
import { allFeatures, LiveCluster } from '../support/live-cluster.ts'
import { needs } from '../support/needs.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { until } from '../support/until.ts'

const CLI = fileURLToPath(new URL('../../dist/cli/main.js', import.meta.url))
const PAGE = readFileSync(new URL('../../docs/equivalents.md', import.meta.url), 'utf8')

/** The keys before each row, besides `session`, which has a lease. */
const KEYS = { a: '1', b: '2', 'jobs/1': 'wash', 'jobs/2': 'dry' }

interface Effect {
  /** Matches the command's output, or the call's result as JSON. */
  readonly output?: RegExp
  /** The keys that change: `null` if deleted, and with `(expires)` if they have a lease. */
  readonly changes?: Readonly<Record<string, string | null>>
  readonly holds?: (client: BalsaClient, dir: string) => Promise<boolean> | boolean
  /** The command runs until interrupted. `holds` is polled until then. */
  readonly endless?: boolean
}

const ONE = { output: /^1$|"value":"1"/ }
const FIVE = { changes: { a: '5' } }
const EXPIRING = { changes: { a: '5 (expires)' } }
const DELETED = { changes: { a: null } }
const BOTH = { output: /a(\t|","value":")1[^]*b(\t|","value":")2/ }
const LEASE = { output: /\d{3}/ }
const NODES = { output: /n1[^]*n2/ }
const LOCK = { output: /^"?done"?$/ }
const file = (name: string): Effect => ({ holds: (_, dir) => existsSync(join(dir, name)) })
const WATCH: Effect = {
  output: /jobs\/1.*wash/,
  endless: true,
  holds: (client) => client.put('jobs/1', 'wash').then(() => true),
}

/** The expected effect of each row, by its first cell. */
const EFFECTS: Readonly<Record<string, Effect>> = {
  'put a 5': FIVE,
  'get a': ONE,
  'get jobs/ --prefix': { output: /wash[^]*dry/ },
  'get a c (a range)': BOTH,
  'get jobs/ --prefix --count-only': { output: /^2$/ },
  'get a --rev 2': { output: /old/ },
  'get a --consistency s': { output: /^(1|old)$|"value":"(1|old)"/ },
  'get a -w json': { output: /"value":"1"/ },
  'get a --command-timeout 30s': ONE,
  'del a': DELETED,
  'del jobs/ --prefix': { changes: { 'jobs/1': null, 'jobs/2': null } },
  'txn (one comparison)': FIVE,
  txn: DELETED,
  'watch jobs/ --prefix --rev 2': { output: /jobs\/1.*wash/, endless: true },
  'lease grant 60, put a 5 --lease ID': EXPIRING,
  'lease grant 60, lease keep-alive ID': { output: /60000/ },
  'lease list': LEASE,
  'lease timetolive ID --keys': { output: /session/ },
  'lease revoke ID': { changes: { session: null } },
  'lock report echo done': LOCK,
  'elect web host-1': {
    endless: true,
    holds: async (client) => (await client.leaderOf('web'))?.text() === 'host-1',
  },
  'compaction 2': {
    holds: async (client) => (await client.status()).nodes.some((node) => node.compactedRevision === 2),
  },
  'endpoint status --cluster': NODES,
  'endpoint health': {},
  'member list': NODES,
  'move-leader ID': { holds: async (client) => (await client.status()).leader === 'n2' },
  'member remove ID': { holds: async (client) => (await client.members()).every(({ id }) => id !== 'n3') },
  'snapshot save FILE': file('nightly.balsa'),
  'snapshot status FILE (etcdutl)': { output: /5 keys/ },
  'snapshot restore FILE (etcdutl)': file('fresh/n1'),
  'SET a 5': FIVE,
  'SET a 5 EX 60': EXPIRING,
  'SET c 5 NX': { changes: { c: '5' } },
  'MSET a 5 b 6': { changes: { a: '5', b: '6' } },
  'GET a, EXISTS a': ONE,
  'MGET a b': BOTH,
  'DEL a': DELETED,
  'GETDEL a': { ...ONE, ...DELETED },
  'INCR a': { changes: { a: '2' } },
  'EXPIRE a 60': { changes: { a: '1 (expires)' } },
  'GETEX session EX 600 (same TTL)': { output: /ada/ },
  'TTL session': { output: /left/ },
  'SCAN 0 MATCH jobs/*': { output: /jobs\/1[^]*jobs\/2/ },
  DBSIZE: { output: /^5$/ },
  'WATCH, MULTI, EXEC': FIVE,
  'PSUBSCRIBE __keyspace@0__:jobs/*': WATCH,
  Redlock: LOCK,
  FLUSHDB: { changes: { a: null, b: null, 'jobs/1': null, 'jobs/2': null, session: null } },
  PING: {},
  INFO: NODES,
  SAVE: file('dump.balsa'),
}

const ROWS = [...PAGE.matchAll(/^\|(.*?)\|(.*?)\|(.*?)\|$/gm)]
  .map(([, name = '', command = '', call = '']) => ({
    name: name.replaceAll('`', '').trim(),
    command: /`(.*?)`/.exec(command)?.[1],
    call: /`(.*?)`/.exec(call)?.[1],
  }))
  .filter(({ command, call }) => command ?? call)

/** A command or call that has been started. */
interface Running extends AsyncDisposable {
  readonly output: () => string
  readonly done: Promise<unknown>
}

function startCommand(code: string, endpoints: string[], lease: string, cwd: string): Running {
  const script = code.replace('balsa', 'exec "$NODE" "$CLI"').replace('ID', lease)
  const env = { ...process.env, NODE: process.execPath, CLI, BALSA_ENDPOINTS: endpoints.join() }
  const child = spawn('sh', ['-c', script], { cwd, env })
  let stdout = ''
  let stderr = ''
  child.stdout.on('data', (chunk) => (stdout += String(chunk)))
  child.stderr.on('data', (chunk) => (stderr += String(chunk)))
  const closed = once(child, 'close')
  return {
    output: () => stdout.trim(),
    done: closed.then(([exitCode]) => assert.ok(child.killed || exitCode === 0, stderr)),
    async [Symbol.asyncDispose]() {
      child.kill('SIGINT')
      await closed
    },
  }
}

function startCall(code: string, endpoints: string[], lease: string): Running {
  const client = new BalsaClient({ endpoints, timeoutMs: 20_000 })
  const call = runInThisContext(`(client, ID) => ${code}`) as (client: BalsaClient, id: string) => unknown
  let output = ''
  const run = async () => {
    const result = await call(client, lease)
    if (!code.startsWith('client.watch')) return void (output = toJson(result))
    for await (const change of result as AsyncIterable<Change>) return void (output = toJson(change))
  }
  return { output: () => output, done: run(), [Symbol.asyncDispose]: () => client.close() }
}

function toJson(result: unknown): string {
  return JSON.stringify(result ?? null, function (this: Record<string, unknown>, name, value: unknown) {
    const original = this[name]
    if (original instanceof Uint8Array) return Buffer.from(original).toString()
    return typeof value === 'bigint' ? String(value) : value
  })
}

describe('docs/equivalents.md', needs('posix'), () => {
  it('has an expected effect for every row', () => {
    assert.deepEqual(
      ROWS.map(({ name }) => name),
      Object.keys(EFFECTS),
    )
  })

  for (const [column, start] of [
    ['command', startCommand],
    ['call', startCall],
  ] as const) {
    describe(`each ${column}`, () => {
      const dir = temporaryDirectory()
      let cluster: LiveCluster
      before(async () => {
        cluster = await LiveCluster.start(dir, 3, 'equivalents', { electionMs: '1000' })
        await allFeatures(cluster.nodes)
        await cluster.client.put('a', 'old')
      })
      after(() => cluster[Symbol.asyncDispose]())

      for (const { name, [column]: code } of ROWS) {
        if (code === undefined) continue
        it(`${name}: ${code}`, async () => {
          const { client } = cluster
          const { output = /^/, changes, holds = () => true, endless } = EFFECTS[name]!
          await client.deleteRange({ from: 'b' })
          await client.putMany(Object.entries(KEYS))
          await client.put('session', 'ada', { ttlMs: 600_000 })
          const { lease } = (await client.get('session'))!
          const endpoints = (await client.members()).map(({ clientAddress }) => clientAddress)
          {
            await using running = start(code, endpoints, lease!, dir)
            if (!endless) await running.done
            const finished = async () => (await holds(client, dir)) && output.test(running.output())
            await until('the effect', finished, { evidence: () => `\n${running.output()}` })
            if (column === 'call') await running.done
          }
          const entries = await client.scan({ prefix: '' }).toArray()
          const expected = Object.entries({ ...KEYS, session: 'ada (expires)', ...changes })
          assert.deepEqual(
            Object.fromEntries(
              entries.map((each) => [each.keyText, each.text() + (each.lease ? ' (expires)' : '')]),
            ),
            Object.fromEntries(expected.filter(([, value]) => value !== null)),
          )
        })
      }
    })
  }
})
