import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { promisify } from 'node:util'
import { LiveCluster } from '../support/live-cluster.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

const ROOT = join(import.meta.dirname, '../..')
const README = readFileSync(join(ROOT, 'README.md'), 'utf8')

/** The TypeScript blocks, by the heading above them. */
const EXAMPLES = new Map(
  README.split(/^#+ /m).flatMap((section) =>
    Array.from(
      section.matchAll(/^```ts\n(.*?)^```$/gms),
      ([, code]) => [section.slice(0, section.indexOf('\n')), code!] as const,
    ),
  ),
)

/** The arguments of a page's `npm install` commands. */
function installedBy(page: string): string[] {
  return page.match(/(?<=npm install (--save-dev )?)[^-\s]\S*/g) ?? []
}

/** A project with the packages that the README installs. This checkout's build stands in for both of Balsa's. */
function newProject(): string {
  const dir = temporaryDirectory()
  mkdirSync(join(dir, 'node_modules'))
  for (const argument of installedBy(README)) {
    const own = /(balsa[a-z-]*)-[\d.]+tgz$/.exec(argument)?.[1]
    const target = own === undefined ? join(ROOT, 'node_modules', argument) : ROOT
    symlinkSync(target, join(dir, 'node_modules', own ?? argument), 'junction')
  }
  return dir
}

describe('the README', () => {
  let cluster: LiveCluster

  before(async () => {
    cluster = await LiveCluster.start(temporaryDirectory(), 1, 'readme')
  })

  after(() => cluster[Symbol.asyncDispose]())

  /** Saves an example as the README says, changes only its addresses, and returns what it prints until it exits. */
  async function run(heading: string): Promise<string> {
    const cwd = newProject()
    const code = EXAMPLES.get(heading)!.replaceAll(/127\.0\.0\.1:700\d/g, cluster.addresses[0]!)
    writeFileSync(join(cwd, 'app.mjs'), code)
    const env = { ...process.env, NODE_TEST_CONTEXT: undefined }
    const { stdout } = await promisify(execFile)(process.execPath, ['app.mjs'], { cwd, env, timeout: 60_000 })
    return stdout
  }

  it('runs a job on one of three replicas', async () => {
    const printed = await Promise.all([1, 2, 3].map(() => run('Run a job once')))
    assert.equal(printed.join(''), 'rebuilding the index\n')
  })

  it('gives each holder of a lock a higher token', async () => {
    const token = async () => Number(/with token (\d+)\n$/.exec(await run('A lock with fencing'))![1])
    assert.ok((await token()) < (await token()))
  })

  it('follows the configuration', async () => assert.equal(await run('Live configuration'), 'green\n'))

  it('uses an etcd client', async () => assert.equal(await run('A drop-in for etcd'), 'hello\n'))

  it('tests a failover', async () => assert.match(await run('Test a failover'), /pass 1\n.*fail 0\n/))

  it('has no untested example', () => {
    assert.equal(README.match(/^```ts$/gm)?.length, 5)
  })

  it('installs only the files of this version, as does the page on installing', () => {
    const { version } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8')) as { version: string }
    const files = ['balsa-client', 'balsa'].map((name) => `/path/to/clone/packages/${name}-${version}.tgz`)
    assert.deepEqual(installedBy(README), [...files, 'etcd3'])
    assert.deepEqual(installedBy(readFileSync(join(ROOT, 'docs/install.md'), 'utf8')), files)
  })
})
