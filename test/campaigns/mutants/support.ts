import { mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { type Mutant, tests } from '../../../campaigns/mutants/mutant.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

export function treeOf(files: Readonly<Record<string, string>>): string {
  const root = temporaryDirectory()
  for (const [file, text] of Object.entries(files)) {
    mkdirSync(dirname(join(root, file)), { recursive: true })
    writeFileSync(join(root, file), text)
  }
  return root
}

/** A mutant that removes this code from src/a.ts, and is named after it. */
export function mutantOf(code: string, caughtBy = tests()): Mutant {
  return { name: code, mistake: '', edits: [{ file: 'src/a.ts', find: code, replace: '' }], caughtBy }
}
