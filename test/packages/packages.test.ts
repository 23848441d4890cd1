import assert from 'node:assert/strict'
import { type ChildProcess, execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import {
  chmodSync,
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { promisify, stripVTControlCharacters } from 'node:util'
import { clusterFile } from '../cli/support/local-cluster.ts'
import { deadLinks } from '../docs/links.ts'
import { freshClone } from '../support/fresh-clone.ts'
import { needs } from '../support/needs.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { OLDER_PROGRAM, PROGRAM, typedProgram } from './programs.ts'

const execute = promisify(execFile)

/** Runs npm as a user would, without the variables that the enclosing `npm test` sets for its scripts. */
async function npm(folder: string, ...args: string[]): Promise<string> {
  const own = Object.entries(process.env).filter(
    ([name]) => !/^npm_(package|lifecycle|command|config_local_prefix)/.test(name),
  )
  const options = { cwd: folder, env: Object.fromEntries(own), maxBuffer: 2 ** 26 }
  return (await execute('npm', [...args, '--no-audit', '--no-fund'], options)).stdout
}

const registry = await npm(tmpdir(), 'view', 'typescript', 'version', '--fetch-retries=0').then(
  () => true,
  () => false,
)

/** The files under a directory, excluding those of other packages. */
function filesOf(folder: string): string[] {
  const entries = readdirSync(folder, { recursive: true, withFileTypes: true })
  return entries
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name).slice(folder.length + 1))
    .sort()
}

describe('the packages', needs('clone', { what: 'an npm registry', isMet: registry }), () => {
  const place = temporaryDirectory()
  const folder = (name: string): string => {
    mkdirSync(join(place, name), { recursive: true })
    return join(place, name)
  }
  const clone = folder('clone')
  /** Has `balsa`, installed from git, and then also `balsa-client`. */
  const both = folder('both')
  /** Has `balsa-client` from its tarball. */
  const light = folder('light')
  /** Has test runners and Keyv, and resolves the packages from the parent directory. */
  const runners = folder('both/runners')
  let cluster: ChildProcess | undefined
  let endpoints: string[] = []

  before(async () => {
    freshClone(clone)
    for (const each of [light, both]) writeFileSync(join(each, 'package.json'), '{}')
    const fromTarball = async (): Promise<void> => {
      await npm(clone, 'pack')
      // As under a strict umask.
      for (const file of ['LICENSE', 'dist/index.cjs']) chmodSync(join(clone, file), 0o600)
      await npm(clone, 'run', 'package')
      await npm(light, 'install', join(clone, 'packages/balsa-client-0.7.0.tgz'))
    }
    const compilers = ['oldest@npm:typescript@5.6', 'newest@npm:typescript@latest', '@types/node@26']
    cpSync(join(clone, 'test/packages/runners'), runners, { recursive: true })
    await Promise.all([
      fromTarball(),
      npm(both, 'install', '--allow-git=root', `git+file://${clone}`, ...compilers),
      // Without scripts, because Keyv's suite would compile an SQLite that it does not use.
      npm(runners, 'ci', '--ignore-scripts', '--prefer-offline'),
    ])
    cpSync(join(light, 'node_modules/balsa-client'), join(both, 'node_modules/balsa-client'), {
      recursive: true,
    })

    const dir = folder('data')
    const command = join(both, 'node_modules/.bin/balsa')
    cluster = spawn(command, ['cluster', 'start', '--dir', dir, '--base-port', '0'], { cwd: both })
    let text = ''
    for await (const chunk of cluster.stdout!) if (/is ready/.test((text += String(chunk)))) break
    endpoints = clusterFile(dir).map(({ clientAddress }) => clientAddress)
  })
  after(async () => {
    if (cluster?.exitCode === null) {
      const ended = once(cluster, 'exit')
      cluster.kill('SIGINT')
      await ended
    }
  })

  it('are the same from a fresh clone, after a build, and from git', async () => {
    const tarball = 'balsa-0.7.0.tgz'
    const installed = join(both, 'node_modules/balsa')
    await npm(installed, 'pack', '--ignore-scripts', '--pack-destination', both)
    const [fresh, built, cloned] = [clone, join(clone, 'packages'), both].map((each) =>
      readFileSync(join(each, tarball)),
    )
    assert.ok(fresh!.length > 1_000_000 && fresh!.equals(built!) && fresh!.equals(cloned!))
    assert.ok(!filesOf(installed).some((file) => file.includes(process.version)), 'no bytecode')
    assert.ok(!existsSync(join(both, 'node_modules/typescript')), 'no developers’ packages')
  })

  it('include the pages that they refer to', () => {
    for (const name of ['balsa', 'balsa-client']) {
      const own = join(both, 'node_modules', name)
      const texts = filesOf(own).filter((file) => /\.(c?js|d\.c?ts|proto)$/.test(file))
      const pages = texts.flatMap(
        (file) => readFileSync(join(own, file), 'utf8').match(/docs\/[a-z-]+\.md/g) ?? [],
      )
      assert.ok(pages.length > 0)
      assert.deepEqual(
        pages.filter((page) => !existsSync(join(own, page))),
        [],
        name,
      )
    }
  })

  it('have the changelog, and no dead links', () => {
    for (const name of ['balsa', 'balsa-client']) {
      const own = join(both, 'node_modules', name)
      const pages = filesOf(own).filter((file) => file.endsWith('.md') && !file.startsWith('node_modules'))
      assert.ok(pages.includes('CHANGELOG.md') && pages.includes('docs/client.md'), name)
      for (const page of pages) assert.deepEqual(deadLinks(own, page), [], `${name}/${page}`)
    }
  })

  it('are small if only the client is installed', async () => {
    const modules = join(light, 'node_modules')
    const packages = readdirSync(modules).filter((name) => !name.startsWith('.'))
    assert.deepEqual(packages, ['balsa-client'])
    const size = filesOf(modules).reduce((sum, file) => sum + statSync(join(modules, file)).size, 0)
    assert.ok(size < 1_000_000, `${size} bytes`)
    assert.ok(!('scripts' in JSON.parse(readFileSync(join(modules, 'balsa-client/package.json'), 'utf8'))))
    // CPU time as a multiple of Node's own start, so that neither other processes nor the machine's speed count.
    const load = `const before = process.cpuUsage()
      await import('balsa-client')
      const { user, system } = process.cpuUsage(before)
      console.log((user + system) / (before.user + before.system))`
    const ratios: number[] = []
    for (let i = 0; i < 3; i++)
      ratios.push(
        Number((await execute(process.execPath, ['--input-type=module', '-e', load], { cwd: light })).stdout),
      )
    assert.ok(Math.min(...ratios) < 3, ratios.join(', '))
  })

  for (const [where, name] of [
    [light, 'balsa-client'],
    [both, 'balsa'],
    [both, 'balsa-client'],
  ] as const) {
    it(`work with import and require: ${name}${where === light ? ' alone' : ''}`, async () => {
      for (const [file, load] of [
        ['program.mjs', `import { BalsaClient, InvalidArgumentError } from '${name}'`],
        ['program.cjs', `const { BalsaClient, InvalidArgumentError } = require('${name}')`],
        // What Jest loads.
        [
          'bundle.cjs',
          `const { BalsaClient, InvalidArgumentError } = require('./node_modules/${name}/dist/index.cjs')`,
        ],
      ] as const) {
        writeFileSync(join(where, file), `${load}\n${PROGRAM}`)
        const { stdout } = await execute(process.execPath, [file, ...endpoints], { cwd: where })
        assert.equal(stdout, 'hello, INVALID_ARGUMENT\n', file)
      }
    })
  }

  for (const name of ['balsa', 'balsa-client']) {
    it(`work on grpc-js, with the classes of the main entry point: ${name}`, async () => {
      const program = `const { BalsaClient, InvalidArgumentError, Entry } = require('${name}/grpc-js')
        require('node:assert').equal(Entry, require('${name}').Entry)
        ${PROGRAM}`
      // The flag selects the CommonJS bundles.
      for (const flags of [[], ['--no-experimental-require-module']]) {
        writeFileSync(join(both, 'grpc-js.cjs'), program)
        const { stdout } = await execute(process.execPath, [...flags, 'grpc-js.cjs', ...endpoints], {
          cwd: both,
        })
        assert.equal(stdout, 'hello, INVALID_ARGUMENT\n')
      }
    })
  }

  it('say what to install if grpc-js is missing or too old', async () => {
    const cwd = folder('old')
    cpSync(light, cwd, { recursive: true })
    const load = () => execute(process.execPath, ['-e', "import('balsa-client/grpc-js')"], { cwd })
    await assert.rejects(load(), /it is not installed\. Run: npm install @grpc\/grpc-js/)
    writeFileSync(join(folder('old/node_modules/@grpc/grpc-js'), 'package.json'), '{ "version": "1.13.4" }')
    await assert.rejects(load(), /1\.13\.4 is installed\. Run: npm install/)
  })

  it('recognize each other’s errors', async () => {
    const paths = ['balsa', 'balsa-client'].flatMap((name) => [name, `./node_modules/${name}/dist/index.cjs`])
    const program = `const copies = ${JSON.stringify(paths)}.map((path) => require(path))
      for (const { TimeoutError } of copies)
        for (const { AbortedError, BalsaError, TimeoutError: Other } of copies) {
          class Own extends Other {}
          const error = new TimeoutError('')
          const found = [Other, BalsaError, AbortedError, Own].map((type) => error instanceof type)
          console.log(String([...found, new Own('') instanceof TimeoutError, new Own('') instanceof Own]))
        }`
    const { stdout } = await execute(process.execPath, ['-e', program], { cwd: both })
    assert.equal(stdout, 'true,true,false,false,true,true\n'.repeat(16))
  })

  const vitest = 'node_modules/vitest/vitest.mjs run --testTimeout=60000 --hookTimeout=60000'
  const jest = 'node_modules/jest/bin/jest.js --testTimeout=60000 --cacheDirectory=.cache'
  for (const [what, command, summary] of [
    ['start test clusters in node --test', '--test --test-reporter=tap node.spec.mjs', /# pass 2/],
    ['start test clusters in Jest', `${jest} jest.spec.cjs`, /Tests: +1 passed/],
    ['start test clusters in Vitest', `${vitest} vitest.spec.mjs`, /Tests +1 passed/],
    ['pass the tests of Keyv', `${vitest} keyv.spec.mjs`, /Tests +\d\d+ passed/],
  ] as const) {
    it(what, async () => {
      // Otherwise `node --test` assumes that it is part of the enclosing run.
      const env = { ...process.env, NODE_TEST_CONTEXT: undefined }
      const { stdout, stderr } = await execute(process.execPath, command.split(' '), { cwd: runners, env })
      assert.match(stripVTControlCharacters(stdout + stderr), summary)
    })
  }

  describe('have types', () => {
    it('for everything that a signature refers to', () => {
      const types = readFileSync(join(both, 'node_modules/balsa-client/dist/index.d.cts'), 'utf8')
      assert.ok(types.match(/^export (declare |abstract )*(class|interface|type) /gm)!.length > 50)
      assert.deepEqual(types.match(/^(declare |abstract )*(class|interface|type) .*/gm) ?? [], [])
    })

    const strict = [
      '--strict',
      '--exactOptionalPropertyTypes',
      '--noUncheckedIndexedAccess',
      '--target',
      'es2022',
    ]
    for (const [compiler, settings] of [
      ['oldest', '--module node16'],
      ['oldest', '--module esnext --moduleResolution bundler'],
      ['oldest', '--module commonjs --moduleResolution node10 --esModuleInterop'],
      ['newest', '--module node16'],
      ['newest', '--module nodenext'],
      ['newest', '--module esnext --moduleResolution bundler'],
    ] as const) {
      it(`for the ${compiler} TypeScript with ${settings}`, async () => {
        for (const format of ['mts', 'cts'] as const)
          writeFileSync(join(both, `typed.${format}`), typedProgram(format))
        writeFileSync(join(both, 'older.cts'), OLDER_PROGRAM)
        const tsc = join('node_modules', compiler, 'bin/tsc')
        const args = ['--noEmit', ...strict, ...settings.split(' '), 'typed.mts', 'typed.cts', 'older.cts']
        const { stdout } = await execute(process.execPath, [tsc, ...args], { cwd: both }).catch(
          (error: Error & { stdout: string }) => assert.fail(`${error.message}\n${error.stdout}`),
        )
        assert.equal(stdout, '')
      })
    }
  })
})
