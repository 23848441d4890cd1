import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import { it } from 'node:test'

const EXAMPLE = new URL('../../examples/service/', import.meta.url)

const withoutIndentation = (code: string) => code.replace(/^ +/gm, '')

it("the web service guide's code is that of the example, whose tests run it", () => {
  const guide = readFileSync(new URL('../../docs/web-service.md', import.meta.url), 'utf8')
  const source = readdirSync(EXAMPLE)
    .filter((name) => /(?<!\.test)\.ts$/.test(name))
    .map((name) => withoutIndentation(readFileSync(new URL(name, EXAMPLE), 'utf8')))
  const blocks = Array.from(guide.matchAll(/^```ts\n(.*?)^```$/gms), ([, code]) => withoutIndentation(code!))
  assert.ok(blocks.length > 0)
  for (const block of blocks)
    assert.ok(
      source.some((file) => file.includes(block)),
      block,
    )
})
