import { cpSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { stop, transform } from 'esbuild'
import { temporaryDirectory } from '../../test/support/temporary-directory.ts'
import type { Edit } from '../mutants/mutant.ts'
import { SourceLocator } from '../mutants/source-locator.ts'

const ROOT = fileURLToPath(new URL('../..', import.meta.url))

/** The revision whose event the mutant never sends to etcd clients. */
const DROPPED_REVISION = 20

export const DROP_EVENT: Edit = {
  file: 'src/api/etcd/watch-events.ts',
  find: 'writeEvent(writer, event)',
  replace: `if (revision === ${DROPPED_REVISION}) return start; writeEvent(writer, event)`,
}

/** Ends each call halfway to its deadline, so that etcd's client has time to repeat it. */
export const EARLY_DEADLINE: Edit = {
  file: 'src/rpc/timeouts.ts',
  find: 'Math.ceil(milliseconds * 1.001) + 5',
  replace: 'milliseconds / 2',
}

/** Copies the build, and recompiles the file with the bug. Resolves to the copy's `balsa` command. */
export async function buildMutant(bug: Edit): Promise<string> {
  const root = temporaryDirectory()
  for (const part of ['dist', 'protos', 'package.json'])
    cpSync(join(ROOT, part), join(root, part), { recursive: true })
  symlinkSync(join(ROOT, 'node_modules'), join(root, 'node_modules'))
  for (const [file, source] of new SourceLocator(ROOT).edit([bug])) {
    const { code } = await transform(source, { loader: 'ts', target: 'node26' })
    const compiled = join(root, file.replace(/^src(.*)\.ts$/, 'dist$1.js'))
    writeFileSync(compiled, code.replaceAll(/(from "\.[^"]*)\.ts"/g, '$1.js"'))
  }
  await stop()
  // `balsa serve` runs a bundle, which has the file without the bug.
  writeFileSync(join(root, 'dist/serve/process.js'), "export * from '../cli/process.js'\n")
  return join(root, 'dist/cli/main.js')
}
