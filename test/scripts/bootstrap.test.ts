import assert from 'node:assert/strict'
import { execSync, spawnSync } from 'node:child_process'
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { beforeEach, describe, it } from 'node:test'
import { nodeProblem } from '../../scripts/bootstrap.mjs'
import { prepare } from '../../scripts/lib/packages.mjs'
import { buildProblem, hashOfSources, installProblem } from '../../scripts/lib/setup.ts'
import { nodeProblem as commandProblem } from '../../src/cli/node-version.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

describe('the version of Node.js', () => {
  const manifest = readFileSync(new URL('../../package.json', import.meta.url), 'utf8')
  const engines = (JSON.parse(manifest) as { engines: { node: string } }).engines.node
  const [major, minor] = engines.match(/\d+/g)!.map(Number) as [number, number]

  for (const [name, problemOf] of [
    ['npm start', (version: string) => nodeProblem(version, engines)],
    ['the command', commandProblem],
  ] as const) {
    it(`is accepted by ${name} from the minimum in package.json upward`, () => {
      for (const version of [`${major}.${minor}.0`, `${major}.100.2`, `${major + 1}.0.0`, '100.0.0'])
        assert.equal(problemOf(version), undefined, version)
    })

    it(`is rejected by ${name} with one sentence below the minimum`, () => {
      for (const version of [`${major}.${minor - 1}.9`, `${major}.2.0`, `${major - 1}.99.0`, '0.12.0'])
        assert.equal(
          problemOf(version),
          `Balsa needs Node.js ${major}.${minor} or later, but this is ${version} (${process.execPath}): install it from https://nodejs.org/en/download.`,
        )
    })
  }

  it('is checked before the command loads anything else', () => {
    const pretend = 'data:text/javascript,Object.defineProperty(process.versions,"node",{value:"1.0.0"})'
    const main = join(import.meta.dirname, '../../dist/cli/main.js')
    const { status, stderr } = spawnSync(process.execPath, ['--import', pretend, main, '--version'], {
      encoding: 'utf8',
    })
    assert.deepEqual([status, stderr], [1, `${commandProblem('1.0.0')}\n`])
  })
})

it('skips a directory that has package.json but no sources, as in an image', () => {
  const folder = temporaryDirectory()
  const manifest = readFileSync(new URL('../../package.json', import.meta.url), 'utf8')
  const { prepare } = (JSON.parse(manifest) as { scripts: Record<string, string> }).scripts
  assert.equal(execSync(prepare!, { cwd: folder, encoding: 'utf8' }), '')
  assert.deepEqual(readdirSync(folder), [])
})

describe('a clone', () => {
  let root = ''
  const write = (path: string, content: string | object): void => {
    mkdirSync(dirname(join(root, path)), { recursive: true })
    writeFileSync(join(root, path), typeof content === 'string' ? content : JSON.stringify(content))
  }
  const one = { version: '1.0.0', integrity: 'sha512-1' }
  const elsewhere = { version: '1.0.0', optional: true, os: ['plan9'] }

  beforeEach(() => {
    root = temporaryDirectory()
    const lock = { packages: { '': {}, 'node_modules/one': one, 'node_modules/elsewhere': elsewhere } }
    write('package-lock.json', lock)
    write('node_modules/.package-lock.json', { packages: { 'node_modules/one': one } })
    write('node_modules/one/package.json', {})
  })

  it('needs nothing after a manual install', () => assert.equal(installProblem(root), undefined))

  it('needs no build of a package for another C library', () => {
    const musl = { version: '1.0.0', optional: true, os: [process.platform], libc: ['musl'] }
    write('package-lock.json', { packages: { 'node_modules/one': one, 'node_modules/musl': musl } })
    assert.equal(installProblem(root), undefined)
  })

  it('has nothing installed', () => {
    rmSync(join(root, 'node_modules'), { recursive: true })
    assert.equal(installProblem(root), 'nothing is installed yet')
  })

  it('has a partial installation', () => {
    rmSync(join(root, 'node_modules/.package-lock.json'))
    assert.equal(installProblem(root), 'the last installation was not finished')
  })

  it('is missing a package', () => {
    rmSync(join(root, 'node_modules/one'), { recursive: true })
    assert.equal(installProblem(root), 'node_modules/one is missing')
  })

  it('has a different lock file: a package was changed, added or removed', () => {
    const locks = [
      { 'node_modules/one': { ...one, version: '1.0.1' } },
      { 'node_modules/one': { ...one, integrity: 'sha512-2' } },
      { 'node_modules/one': one, 'node_modules/two': one },
      { 'node_modules/one': one, 'node_modules/two': { ...one, optional: true, os: [process.platform] } },
      {},
    ]
    for (const packages of locks) {
      write('package-lock.json', { packages })
      assert.equal(installProblem(root), 'the lock file changed', JSON.stringify(packages))
    }
  })

  it('has no build', () => {
    write('src/a.ts', '')
    assert.equal(buildProblem(root), 'there is no build yet')
  })

  describe('with a build', () => {
    beforeEach(() => {
      for (const path of ['src/deep/a.ts', 'protos/a.proto', 'tsconfig.json', 'tsconfig.build.json'])
        write(path, '')
      write('dist/deep/a.js', '')
      write('dist/.sources', hashOfSources(root))
    })

    it('is up to date', () => assert.equal(buildProblem(root), undefined))

    it('is sufficient for npx without the declarations, which are slow to generate', async (t) => {
      const { npm_command: before = '' } = process.env
      t.after(() => (process.env.npm_command = before))
      process.env.npm_command = 'exec'
      assert.equal(await prepare(root), true)
      assert.deepEqual(readdirSync(join(root, 'dist')).sort(), ['.sources', 'deep'])
    })

    it('detects changed, added and removed sources', () => {
      for (const path of [
        'src/deep/a.ts',
        'protos/a.proto',
        'tsconfig.json',
        'package-lock.json',
        'src/new.ts',
      ]) {
        write(path, ' ')
        assert.equal(buildProblem(root), 'the sources changed', path)
        write('dist/.sources', hashOfSources(root))
        assert.equal(buildProblem(root), undefined, path)
      }
      rmSync(join(root, 'src/new.ts'))
      assert.equal(buildProblem(root), 'the sources changed')
    })
  })
})
