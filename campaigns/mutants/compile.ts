import { dirname } from 'node:path'
import { fileURLToPath } from 'node:url'
import { Compiler } from './compiler.ts'
import { SourceLocator } from './source-locator.ts'
import { MUTANTS } from './table.ts'

// A mutant that does not compile is invalid. The full campaign takes minutes to find that out; this takes seconds.
const root = dirname(dirname(dirname(fileURLToPath(import.meta.url))))
const compiler = new Compiler(root)
const places = new SourceLocator(root)
for (const { name, edits } of MUTANTS) {
  for (const problem of compiler.problems(places.edit(edits))) {
    console.error(`mutant ${name} does not compile: ${problem}`)
    process.exitCode = 1
  }
}
