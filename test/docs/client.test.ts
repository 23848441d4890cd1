import assert from 'node:assert/strict'
import { EventEmitter } from 'node:events'
import { readFileSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it, mock } from 'node:test'
import { BalsaClient } from '../../src/index.ts'
import '../../scripts/lib/erase-types.mjs'
import { LiveCluster } from '../support/live-cluster.ts'
import { temporaryFolder } from '../support/temporary-folder.ts'

const text = readFileSync(new URL('../../docs/client.md', import.meta.url), 'utf8')
const LIBRARY = new URL('../../src/index.ts', import.meta.url).href

/** What the methods are called with, by the names that the page gives their arguments. */
const ARGUMENTS: Readonly<Record<string, unknown>> = {
  ...{ key: 'a', value: 'b', condition: { absent: true }, pairs: [['a', 'b']], keys: ['a'] },
  ...{ range: { key: 'a' }, prefix: 'a/', revision: 1, body: {}, name: 'a', id: 'n1' },
  ...{ task: () => {}, changes: [], change: { action: 'enable' } },
}

/** Options that these methods take like `scan`, although they make no difference or their types leave them out. */
const WITHOUT_USE: Readonly<Record<string, readonly string[]>> = {
  keys: ['keysOnly'],
  list: ['keysOnly'],
  history: ['keysOnly', 'reverse'],
}

const DEPRECATED = ['rights', 'changeRights']

function sectionOf(heading: string): string {
  const section = text.split(/^## /m).find((part) => part.startsWith(`${heading}\n`))
  assert.ok(section, `docs/client.md has no section "${heading}"`)
  return section
}

/** The rows of the table under a heading that begin with code. */
function rowsUnder(heading: string): string[][] {
  return Array.from(sectionOf(heading).matchAll(/^\| `(.*)\|$/gm), ([, row]) =>
    row!.split('|').map((cell) => cell.trim()),
  )
}

/** The names of options in the error for one that does not exist; undefined if there is another error, or none. */
async function optionsOf(call: () => unknown): Promise<string[] | undefined> {
  try {
    await call()
  } catch (error) {
    return /unknown option nope; the options are (.*)$/.exec((error as Error).message)?.[1]?.split(', ')
  }
  return undefined
}

describe('docs/client.md', () => {
  const endpoints = ['127.0.0.1:1']

  it('has the options of a client, and no others', async () => {
    const rows = rowsUnder('Options').map(([option]) => option!.slice(0, -1))
    assert.deepEqual(rows, await optionsOf(() => new BalsaClient({ endpoints, nope: 1 } as never)))
  })

  const methods = rowsUnder('Methods').map(([method, , options]) => {
    const [, name, given] = /^(\w+)\((.*)\)`$/.exec(method!)!
    return { name: name!, given: given === '' ? [] : given!.split(', '), options: options! }
  })

  it('has the methods of a client, and no others', () => {
    const names = Object.entries(Object.getOwnPropertyDescriptors(BalsaClient.prototype))
      .filter(([name, member]) => 'value' in member && !(name in EventEmitter.prototype))
      .map(([name]) => name)
      .filter((name) => !DEPRECATED.includes(name))
    assert.deepEqual(methods.map(({ name }) => name).sort(), names.sort())
  })

  it('has the options of the methods', async () => {
    await using client = new BalsaClient({ endpoints, timeoutMs: 1 })
    const [before] = sectionOf('Methods').split('\n|')
    const common = Array.from(before!.matchAll(/`(\w+)`/g), ([, name]) => name!)
    let checked = 0
    for (const { name, given, options } of methods) {
      const own = Array.from(options.matchAll(/`(\w+)`/g), ([, option]) => option!)
      const values = given.filter((each) => each !== 'terms').map((each) => ARGUMENTS[each])
      const call = client[name as 'get'].bind(client) as (...values: unknown[]) => unknown
      const known = await optionsOf(() => call(...values, { nope: 1 }))
      if (known === undefined) continue
      checked++
      for (const option of known) {
        if (WITHOUT_USE[name]?.includes(option)) continue
        assert.ok([...own, ...common].includes(option), `${name} has the option ${option}`)
      }
    }
    assert.ok(checked > 20, `${checked}`)
  })

  it('has examples that run', async () => {
    const dir = temporaryFolder()
    const log = mock.method(console, 'log', () => {})
    try {
      await using cluster = await LiveCluster.start(join(dir, 'data'), 1, 'examples')
      const examples = Array.from(text.matchAll(/^```ts\n(.*?)^```$/gms), ([, code]) => code!)
      // Those with certificates are in the tests of TLS.
      const local = examples.filter((code) => !code.includes('https://'))
      assert.ok(local.length > 3)
      for (const [index, code] of local.entries()) {
        const body = code
          .replaceAll(/^import .*$/gm, '')
          .replaceAll(/endpoints: \[.*?\]/g, `endpoints: ${JSON.stringify(cluster.addresses)}`)
        const path = join(dir, `${index}.ts`)
        await writeFile(
          path,
          `import { BalsaClient, BalsaError } from '${LIBRARY}'\nexport async function run(client) {{\n${body}}}\n`,
        )
        const example = (await import(path)) as { run: (client: BalsaClient) => Promise<void> }
        await example.run(cluster.client)
      }
      const printed = log.mock.calls.map(({ arguments: [first] }) => first as unknown)
      assert.equal(printed[0], 'hello')
      assert.equal((await cluster.client.get('visits'))?.text(), '1')
    } finally {
      log.mock.restore()
    }
  })
})
