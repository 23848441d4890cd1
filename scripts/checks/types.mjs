// `types.mjs FILE...` type-checks these files, which may have been deleted, and those that import them directly. tsc
// would also check all that they import, which is most of the project. It runs in the root.
import { resolve } from 'node:path'
import ts from 'typescript'
import { filesOf } from './change.mjs'
import { Imports } from './imports.mjs'

const root = process.cwd()
const named = new Set(process.argv.slice(2))
const imports = new Imports(root)
const affected = filesOf(root).filter((file) => [file, ...imports.of(file)].some((it) => named.has(it)))
const paths = new Set(affected.map((file) => resolve(file)))
const problems = ['.', 'src/console/ui'].flatMap(problemsIn)
process.stdout.write(ts.formatDiagnostics(problems, ts.createCompilerHost({})))
process.exitCode = problems.length > 0 ? 1 : 0

/** @param {string} project a directory with a tsconfig.json */
function problemsIn(project) {
  const { config, error } = ts.readConfigFile(resolve(project, 'tsconfig.json'), (path) =>
    ts.sys.readFile(path),
  )
  if (error !== undefined) return [error]
  const { options, fileNames, errors } = ts.parseJsonConfigFileContent(config, ts.sys, resolve(project))
  const chosen = fileNames.filter((file) => paths.has(resolve(file)))
  if (errors.length > 0 || chosen.length === 0) return errors
  const program = ts.createProgram(chosen, options)
  return chosen
    .map((file) => program.getSourceFile(file))
    .flatMap((source) => [
      ...program.getSyntacticDiagnostics(source),
      ...program.getSemanticDiagnostics(source),
    ])
}
