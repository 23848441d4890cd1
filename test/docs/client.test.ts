import assert from 'node:assert/strict'
import { EventEmitter } from 'node:events'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it, mock } from 'node:test'
import { pathToFileURL } from 'node:url'
import { BalsaClient } from '../../src/index.ts'
import { LiveCluster } from '../support/live-cluster.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { CLIENT_PAGES, sectionOf } from './support/client-pages.ts'

const LIBRARY = new URL('../../src/index.ts', import.meta.url).href

const DEPRECATED = ['rights', 'changeRights']

/** The table rows under a heading that start with code. */
function rowsUnder(heading: string): string[][] {
  return Array.from(sectionOf(heading).matchAll(/^\| `(.*)\|$/gm), ([, row]) =>
    row!.split('|').map((cell) => cell.trim()),
  )
}

describe("the library's manual", () => {
  it('lists exactly the client methods', () => {
    const names = Object.entries(Object.getOwnPropertyDescriptors(BalsaClient.prototype))
      .filter(([name, member]) => 'value' in member && !(name in EventEmitter.prototype))
      .map(([name]) => name)
      .filter((name) => !DEPRECATED.includes(name))
    const documented = rowsUnder('Methods').map(([method]) => method!.split('(')[0])
    assert.deepEqual(documented.sort(), names.sort())
  })

  it('has examples that run', async () => {
    const dir = temporaryDirectory()
    const log = mock.method(console, 'log', () => {})
    try {
      await using cluster = await LiveCluster.start(join(dir, 'data'), 1, 'examples')
      const examples = Array.from(CLIENT_PAGES.matchAll(/^```ts\n(.*?)^```$/gms), ([, code]) => code!)
      // The examples with certificates or with a node of their own are covered by other tests.
      const local = examples.filter((code) => !/https:\/\/|balsa\/server/.test(code))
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
        const example = (await import(pathToFileURL(path).href)) as {
          run: (client: BalsaClient) => Promise<void>
        }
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
