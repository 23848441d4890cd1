import assert from 'node:assert/strict'
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { fileURLToPath, pathToFileURL } from 'node:url'
import type * as Library from '../../src/index.ts'

const ROOT = fileURLToPath(new URL('../../', import.meta.url))
const DIST = join(ROOT, 'dist')

const ERROR_PARENTS: Record<string, string[]> = {
  LockLostError: ['AbortedError'],
  TaskStoppedError: ['AbortedError', 'LockLostError'],
  OutOfBoundsError: ['InvalidArgumentError'],
}

describe('the build', () => {
  it('imports no TypeScript files', () => {
    const files = readdirSync(DIST, { recursive: true, encoding: 'utf8' }).filter((file) =>
      /\.c?js$/.test(file),
    )
    assert.ok(files.length > 100)
    const wrong = files.filter((file) =>
      /(?:from|import\()\s*['"][^'"]+\.ts['"]/.test(readFileSync(join(DIST, file), 'utf8')),
    )
    assert.deepEqual(wrong, [])
  })

  it('includes development dependencies with their licenses, and imports none of them', () => {
    const files = readdirSync(DIST, { recursive: true, encoding: 'utf8' }).filter((file) =>
      /\.c?js$/.test(file),
    )
    const importsPackage =
      /(?:from |import\(|(?<!\[)require\()['"](?:@opentelemetry\/|@aws-sdk\/|@smithy\/|@peculiar\/|age-encryption|https-proxy-agent|jose|@prometheus-io\/|aws4fetch|fast-xml-parser)/
    assert.deepEqual(
      files.filter((file) => importsPackage.test(readFileSync(join(DIST, file), 'utf8'))),
      [],
    )
    const notices = readFileSync(join(DIST, 'telemetry', 'tracing', 'open-telemetry.LICENSE.txt'), 'utf8')
    assert.match(notices, /@opentelemetry\/core [^]*Apache License/)
    const others = readFileSync(join(DIST, 'resources', 'LICENSE.txt'), 'utf8')
    for (const name of ['@smithy/core', 'age-encryption', 'jose'])
      assert.ok(others.includes(`\n${name} `), name)
  })

  it('has a single-file client library for CommonJS users', async () => {
    const bundle = createRequire(import.meta.url)(join(DIST, 'index.cjs')) as Record<
      string,
      { name?: string }
    >
    const modules = (await import(pathToFileURL(join(DIST, 'index.js')).href)) as Record<
      string,
      { name?: string }
    >
    assert.deepEqual(Object.keys(bundle).sort(), Object.keys(modules).sort())
    for (const [name, { name: own }] of Object.entries(modules)) assert.equal(bundle[name]!.name, own)
  })

  it("recognizes the single-file build's errors as those of the modules, and vice versa", async () => {
    const one = createRequire(import.meta.url)(join(DIST, 'index.cjs')) as typeof Library
    const other = (await import(pathToFileURL(join(DIST, 'index.js')).href)) as typeof Library
    const kinds = Object.entries(other).filter(([name]) => name.endsWith('Error') && name !== 'BalsaError')
    assert.ok(kinds.length > 10)
    for (const [a, b] of [
      [one, other],
      [other, one],
    ] as const) {
      for (const [name] of kinds) {
        const error = new a[name as 'TimeoutError']('', {})
        const found = Object.keys(other).filter(
          (each) => each.endsWith('Error') && error instanceof b[each as 'TimeoutError'],
        )
        const parents = ['BalsaError', ...(ERROR_PARENTS[name] ?? [])]
        assert.deepEqual(found.sort(), [...parents, name].sort())
      }
    }
    class Own extends other.TimeoutError {}
    assert.ok(new Own('') instanceof one.TimeoutError && new Own('') instanceof Own)
    assert.ok(!(new other.TimeoutError('') instanceof Own) && !(new one.TimeoutError('') instanceof Own))
  })

  it('has what package.json names, and source maps that point to the packaged sources', () => {
    const manifest = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8')) as Record<string, unknown>
    const { main, types, typesVersions, exports, bin } = manifest
    const named = JSON.stringify([main, types, typesVersions, exports, bin]).matchAll(
      /"(?:\.\/)?(dist\/[^"]+)"/g,
    )
    // Only packages have type declarations; test/packages checks those.
    const paths = [...named].map(([, path]) => path!.replace(/\.d\.ts$/, '.js'))
    assert.ok(paths.length > 10)
    assert.deepEqual(
      paths.filter((path) => !existsSync(join(ROOT, path))),
      [],
    )
    const map = JSON.parse(readFileSync(join(DIST, 'index.js.map'), 'utf8')) as { sources: string[] }
    assert.deepEqual(map.sources, ['../src/index.ts'])
  })
})
