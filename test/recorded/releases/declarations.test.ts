import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import ts from 'typescript'
import { setUp } from '../../../scripts/lib/setup.ts'
import { Project } from './library.ts'

const ROOT = join(import.meta.dirname, '../../..')

assert.ok(await setUp(ROOT, { types: true }))

const NARROWING = `
import type { Change, Entry } from 'balsa'
const mirror = await client.mirror({ prefix: '' })
const sources = [
  client.watch({ prefix: '' }),
  client.history('a'),
  client.changes({ prefix: '' }, { since: Temporal.Now.instant(), until: Temporal.Now.zonedDateTimeISO() }),
]
const entries: Entry[] = []
for (const source of sources) for await (const change of source) if (change.type === 'put') entries.push(change.entry)
mirror.on('change', (change) => change.type === 'put' && entries.push(change.entry))
mirror.on('batch', (changes) => changes.map((change: Change) => change.type === 'put' && entries.push(change.entry)))
for (const change of await client.changes({ prefix: '' }, { fromRevision: 1 }).toArray()) {
  // @ts-expect-error A deletion has none.
  entries.push(change.entry)
}
// @ts-expect-error The field is misspelled.
console.log((await client.jobs('').toArray())[0].stat)
// @ts-expect-error A job needs a retention.
await client.runOnce('a', () => {})
`

describe("the packages' declarations", () => {
  it('have no `any`', () => {
    const { exports } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8')) as { exports: unknown }
    const files = new Set(JSON.stringify(exports).match(/[^"]+\.d\.[cm]?ts/g))
    assert.ok(files.size > 1)
    const found: string[] = []
    for (const file of files) {
      const source = ts.createSourceFile(
        file,
        readFileSync(join(ROOT, file), 'utf8'),
        ts.ScriptTarget.Latest,
        true,
      )
      const visit = (node: ts.Node): void => {
        if (node.kind === ts.SyntaxKind.AnyKeyword) found.push(`${file}: ${node.parent.getText()}`)
        node.forEachChild(visit)
      }
      visit(source)
    }
    assert.deepEqual(found, [])
  })

  it('narrow every kind of change, and type every listing', () => {
    assert.deepEqual(new Project(ROOT, { narrowing: NARROWING }).errors(), [])
  })
})
