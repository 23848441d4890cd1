import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { chownSync, cpSync, existsSync, readdirSync, readFileSync } from 'node:fs'
import { isBuiltin } from 'node:module'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { newProgram } from '../../src/cli/run.ts'
import { LiveCluster } from '../support/live-cluster.ts'
import { needs } from '../support/needs.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { fakeWorld } from './support/fake-context.ts'
import { transformSync } from 'esbuild'

const ROOT = fileURLToPath(new URL('../../', import.meta.url))
const BUNDLE = 'dist/cli/store-commands.cjs'

describe('the bundle of `serve`', () => {
  const directory = join(ROOT, 'dist/serve')
  const readCompact = (name: string): string => readFileSync(join(directory, name), 'utf8')
  const read = (name: string): string => transformSync(readCompact(name)).code

  it('is in ASCII, which V8 holds at one byte per character', () => {
    assert.deepEqual(
      readdirSync(directory).filter((name) => /\P{ASCII}/u.test(readCompact(name))),
      [],
    )
  })

  it('keeps the names of error classes, which the bundler changes if they collide', () => {
    const code = readdirSync(directory)
      .filter((name) => !name.startsWith('open-telemetry-'))
      .map(read)
    assert.deepEqual(code.join('').match(/\w+Error\d+ = class|= class _\w+Error\b/g), null)
  })

  it('starts a node without the packages that only some nodes need', () => {
    const node = readdirSync(directory).filter((name) => /^(node|serve|process)\b/.test(name))
    const loaded = new Set(node)
    for (const name of loaded)
      for (const [, path] of read(name).matchAll(/^(?:import|\}) (?:.*from )?"(.*)";$/gm))
        if (path!.startsWith('./')) loaded.add(path!.slice(2))
        else assert.doesNotMatch(path!, /grpc-js|^node:http$/, name)
    assert.ok(node.length === 3 && loaded.size > 10)
  })

  it('leaves out the adapters for grpc-js', () => {
    const adapters = /grpc\.max_receive_message_length/
    assert.deepEqual(
      readdirSync(directory).filter((name) => adapters.test(readCompact(name))),
      [],
    )
  })

  it('imports nothing after startup, when an upgrade may have replaced the files', () => {
    const imported = readdirSync(directory).flatMap((name) =>
      // The loaders of the commands run before a node starts.
      Array.from(
        read(name).matchAll(/\bimport\("([^"]+?)(?:-\w{8}\.js)?"\)(?!\)\.add[A-Z])/g),
        ([, path]) => path!,
      ),
    )
    const [atStartup, forOtherCommands] = [
      ['./node', './open-telemetry'],
      ['./backup', './client', './misspelled-variables'],
    ]
    assert.deepEqual(
      new Set(imported.filter((path) => !isBuiltin(path) && !path.startsWith('../cli/commands/'))),
      new Set([...atStartup, ...forOtherCommands]),
    )
  })
})

describe('startup of put and get', () => {
  function installation(): string {
    const place = temporaryDirectory()
    const needed = [
      'dist/cli/main.js',
      'dist/cli/node-version.js',
      'dist/cli/commands/keys/store.js',
      BUNDLE,
      'package.json',
      'node_modules/commander',
    ]
    for (const path of needed)
      cpSync(join(ROOT, path), join(place, path), { recursive: true, dereference: true })
    return place
  }

  it('needs four build files and one package', async () => {
    const place = installation()
    await using cluster = await LiveCluster.start(temporaryDirectory(), 1, 'start-up')
    const start = [join(place, 'dist/cli/main.js'), '--endpoints', cluster.addresses.join(), '--timeout=30s']
    const balsa = (...args: string[]) => promisify(execFile)(process.execPath, [...start, ...args])
    await balsa('--json', 'put', 'city', 'London')
    assert.equal((await balsa('get', 'city')).stdout, 'London\n')
    assert.notDeepEqual(readdirSync(join(place, 'dist/cli/code.cache')), [])
  })

  it("leaves nothing in another user's installation", needs('root'), async () => {
    const place = installation()
    chownSync(join(place, 'dist/cli'), 1000, 1000)
    await promisify(execFile)(process.execPath, [join(place, 'dist/cli/main.js'), 'put', '--help'])
    assert.equal(existsSync(join(place, 'dist/cli/code.cache')), false)
  })

  it('loads the other commands if an invalid option obscures the command name', async () => {
    const args = ['dist/cli/main.js', '--endpoint', 'somewhere:1', 'get', 'city']
    await assert.rejects(promisify(execFile)(process.execPath, args, { cwd: ROOT }), {
      code: 2,
      stderr: /unknown option --endpoint; did you mean --endpoints/,
    })
  })

  it('loads no server code', () => {
    const bundle = readFileSync(join(ROOT, BUNDLE), 'utf8')
    const modules = Array.from(bundle.matchAll(/^\/\/ (\S+\.js)$/gm), ([, path]) => path!)
    assert.ok(modules.includes('client/client.js'))
    assert.deepEqual(
      modules.filter((path) => /^(?:server|services|replica|etcd|tools)\//.test(path)),
      [],
    )
  })

  it('knows which global options take no value, as main.ts assumes', () => {
    const switches = newProgram(fakeWorld().context).options.filter(({ required }) => !required)
    assert.deepEqual(
      switches.map(({ long }) => long),
      ['--version', '--json'],
    )
  })
})
