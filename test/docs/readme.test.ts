import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { after, before, describe, it, type TestContext } from 'node:test'
import { pathToFileURL } from 'node:url'
import { LockLostError } from '../../src/index.ts'
import '../../scripts/lib/erase-types.mjs'
import { LiveCluster } from '../support/live-cluster.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

const README = readFileSync(new URL('../../README.md', import.meta.url), 'utf8')

const MODULES: Readonly<Record<string, string>> = {
  'balsa-client': new URL('../../src/index.ts', import.meta.url).href,
  'balsa/testing': new URL('../../src/testing/index.ts', import.meta.url).href,
  etcd3: pathToFileURL(createRequire(import.meta.url).resolve('etcd3')).href,
}

/** The TypeScript blocks, by the heading above them. */
const EXAMPLES = new Map(
  README.split(/^#+ /m).flatMap((section) =>
    Array.from(
      section.matchAll(/^```ts\n(.*?)^```$/gms),
      ([, code]) => [section.slice(0, section.indexOf('\n')), code!] as const,
    ),
  ),
)

/** Captures `console.log`, and returns a function that lists what it has printed. */
function capture(t: TestContext): () => unknown[] {
  const log = t.mock.method(console, 'log', () => {})
  return () => log.mock.calls.map(({ arguments: [first] }) => first as unknown)
}

describe('the README', () => {
  let cluster: LiveCluster

  before(async () => {
    cluster = await LiveCluster.start(temporaryDirectory(), 1, 'readme')
  })

  after(() => cluster[Symbol.asyncDispose]())

  /** Runs an example against the cluster. `scope` has the names that it uses without declaring them, or imports from Node.js. */
  async function run(heading: string, scope: object = {}): Promise<void> {
    const code = EXAMPLES.get(heading)!.replaceAll(/127\.0\.0\.1:700\d/g, cluster.addresses[0]!)
    const body = code.replaceAll(/^import (.*) from '(.*)'$/gm, (_, names: string, module: string) =>
      module.startsWith('node:') ? '' : `const ${names} = await import('${MODULES[module]}')`,
    )
    const cleanup = code.includes('new BalsaClient') ? 'await client.close()' : ''
    const path = join(temporaryDirectory(), 'example.ts')
    await writeFile(
      path,
      `export async function run({ ${Object.keys(scope).join()} }) {\n${body}${cleanup}}\n`,
    )
    const example = (await import(pathToFileURL(path).href)) as { run(scope: object): Promise<void> }
    await example.run(scope)
  }

  it('runs a job on one of three replicas', async (t) => {
    const printed = capture(t)
    await Promise.all([1, 2, 3].map(() => run('Run a job once')))
    assert.deepEqual(printed(), ['rebuilding the index'])
  })

  it('fences a holder that paused and lost the lock', async () => {
    const { client } = cluster
    const row = { text: '', token: 0 }
    const db = {
      query(sql: string, [text, token]: [string, number]) {
        assert.equal(sql, 'UPDATE report SET text = $1, token = $2 WHERE token <= $2')
        if (row.token <= token) Object.assign(row, { text, token })
      },
    }
    const report = (buildReport: () => unknown) => run('A lock with fencing', { client, db, buildReport })
    const paused = report(async () => {
      // Simulate the lock expiring.
      await client.deleteRange({ prefix: 'report/' })
      await report(() => 'new')
      return 'old'
    })
    await assert.rejects(paused, LockLostError)
    assert.equal(row.text, 'new')
  })

  it('follows the configuration', async (t) => {
    const printed = capture(t)
    await run('Live configuration', { client: cluster.client })
    assert.deepEqual(printed(), ['green'])
  })

  it('reads a key with an etcd client', async (t) => {
    const printed = capture(t)
    await cluster.client.put('greeting', 'hello')
    await run('A drop-in for etcd')
    assert.deepEqual(printed(), ['hello'])
  })

  it('tests a failover', async (t) => {
    let body!: (t: TestContext) => Promise<void>
    await run('Test a failover', { assert, test: (_: string, given: typeof body) => (body = given) })
    await body(t)
  })

  it('has no untested example', () => {
    assert.equal(README.match(/^```ts$/gm)?.length, 5)
  })

  it('installs only the files of this version, as does the page on installing', () => {
    const { version } = createRequire(import.meta.url)('../../package.json') as { version: string }
    const files = ['balsa-client', 'balsa'].map((name) => `/path/to/clone/packages/${name}-${version}.tgz`)
    for (const page of [README, readFileSync(new URL('../../docs/install.md', import.meta.url), 'utf8')])
      assert.deepEqual(page.match(/(?<=npm install (--save-dev )?)[^-\s]\S*/g), files)
  })
})
