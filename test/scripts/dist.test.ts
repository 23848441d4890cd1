import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { fileURLToPath } from 'node:url'

const DIST = fileURLToPath(new URL('../../dist', import.meta.url))

describe('the built program', () => {
  // The compiler leaves the extension as it is in a block with `using`. Move such an import into a function of its own.
  it('imports no TypeScript file', () => {
    const names = readdirSync(DIST, { recursive: true, encoding: 'utf8' }).filter((name) =>
      /\.c?js$/.test(name),
    )
    assert.ok(names.includes('index.js'))
    const importsSource = (name: string): boolean =>
      /\bimport\(\s*['"]\.[^'"]*\.tsx?['"]/.test(readFileSync(join(DIST, name), 'utf8'))
    assert.deepEqual(names.filter(importsSource), [])
  })
})
