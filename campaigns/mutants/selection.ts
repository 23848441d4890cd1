import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { Imports } from '../../scripts/checks/imports.mjs'
import type { Catcher, Mutant } from './mutant.ts'
import { MODEL, SIMULATION } from './seeds.ts'
import { SourceLocator } from './source-locator.ts'

/**
 * The mutants that edit one of these files, are defined in one, or whose catcher includes one.
 *
 * @param files relative to the root; they need not exist
 */
export async function affectedBy(
  root: string,
  mutants: readonly Mutant[],
  files: readonly string[],
): Promise<Mutant[]> {
  // The campaign's own code can break any of them.
  if (files.some((file) => /^campaigns\/mutants\/(?!table)/.test(file))) return [...mutants]
  const locator = new SourceLocator(root)
  const imports = new Imports(root)
  const defined = await exportsOfTables(root, files)
  const changed = new Set(files)
  return mutants.filter((mutant) => {
    const edited = filesEditedBy(mutant, locator)
    // One that no longer applies must be reported, and nothing says which file had its code last.
    if (edited === undefined || defined.includes(mutant)) return true
    return [...edited, ...imports.withHelpers(programsOf(mutant.caughtBy))].some((file) => changed.has(file))
  })
}

function filesEditedBy({ edits }: Mutant, locator: SourceLocator): string[] | undefined {
  try {
    return [...locator.edit(edits).keys()]
  } catch {
    return undefined
  }
}

function programsOf(catcher: Catcher): readonly string[] {
  if (catcher.kind === 'tests') return catcher.files
  return [catcher.kind === 'model' ? MODEL : SIMULATION]
}

async function exportsOfTables(root: string, files: readonly string[]): Promise<unknown[]> {
  const tables = files
    .filter((file) => /^campaigns\/mutants\/table\/.*\.ts$/.test(file))
    .map((file) => join(root, file))
    .filter((path) => existsSync(path))
    .map((path) => import(pathToFileURL(path).href) as Promise<Record<string, unknown>>)
  return (await Promise.all(tables)).flatMap((table) => Object.values(table).flat())
}
