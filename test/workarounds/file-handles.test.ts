import assert from 'node:assert/strict'
import fs, { readdirSync, readFileSync } from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { basename, join } from 'node:path'
import { it } from 'node:test'
import { open } from '../../src/workarounds/file-handles.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

for (const method of ['sync', 'datasync'] as const) {
  it(`under Plug'n'Play, ${method} reaches the system and reports its failure`, async (t) => {
    t.mock.method(fs, `f${method}`, (fd: number, done: (error: Error) => void) =>
      done(new Error(`EIO ${fd}`)),
    )
    syncBuiltinESMExports()
    process.versions['pnp'] = '3'
    t.after(() => {
      delete process.versions['pnp']
      t.mock.restoreAll()
      syncBuiltinESMExports()
    })
    await using file = await open(join(temporaryDirectory(), 'file'), 'w')
    await assert.rejects(file[method](), { message: `EIO ${file.fd}` })
  })
}

it('all file handles come from the workaround', () => {
  const sources = join(import.meta.dirname, '../../src')
  const importers = readdirSync(sources, { recursive: true, encoding: 'utf8' })
    .filter((file) => file.endsWith('.ts'))
    .filter((file) =>
      /\bopen\b[^{}]*\} from 'node:fs\/promises'/.test(readFileSync(join(sources, file), 'utf8')),
    )
  assert.deepEqual(
    importers.map((file) => basename(file)),
    ['file-handles.ts'],
  )
})
