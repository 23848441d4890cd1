// A TypeScript project that depends on the packages of a built tree.
import { mkdirSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import ts from 'typescript'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import type { Examples, Facts } from './recording.ts'

const NODE_MODULES = join(import.meta.dirname, '../../../node_modules')

/** Most examples are fragments that take a client for granted. Vitest is not installed here. */
const PRELUDE = `
declare const BalsaClient: typeof import('balsa').BalsaClient
declare const client: import('balsa').BalsaClient
declare module 'vitest'
`

/** The compiler's codes for any other name that an example leaves to the reader, and whose type is then `any`. */
const UNDECLARED_NAME = [2304, 2552, 18004]

export class Project {
  readonly #directory = temporaryDirectory()
  readonly #modules: readonly string[]
  readonly #examples: readonly string[]
  readonly #program: ts.Program

  constructor(root: string, examples: Examples) {
    const packages = join(this.#directory, 'node_modules')
    mkdirSync(packages)
    for (const name of ['balsa', 'balsa-client']) symlinkSync(root, join(packages, name), 'junction')
    for (const name of readdirSync(NODE_MODULES).filter((name) => !/^\.|^balsa/.test(name)))
      symlinkSync(join(NODE_MODULES, name), join(packages, name), 'junction')
    this.#modules = modulesOf(root)
    this.#examples = Object.keys(examples)
    const files: [name: string, text: string][] = [
      ['prelude.d.ts', PRELUDE],
      ['modules.mts', this.#modules.map((name) => `import '${name}'\n`).join('')],
      ...Object.values(examples).map((code, i): [string, string] => [`${i}.mts`, code]),
    ]
    for (const [name, text] of files) writeFileSync(join(this.#directory, name), text)
    this.#program = ts.createProgram(
      files.map(([name]) => join(this.#directory, name)),
      {
        strict: true,
        noImplicitAny: false,
        experimentalDecorators: true,
        skipLibCheck: true,
        module: ts.ModuleKind.NodeNext,
        target: ts.ScriptTarget.ESNext,
        lib: ['lib.esnext.d.ts'],
        types: ['node'],
        typeRoots: [join(packages, '@types')],
      },
    )
  }

  /** The compiler's errors, each after the name of its example. */
  errors(): string[] {
    return this.#examples.flatMap((name, i) => {
      const source = this.#source(`${i}.mts`)
      return [
        ...this.#program.getSyntacticDiagnostics(source),
        ...this.#program.getSemanticDiagnostics(source),
      ]
        .filter(({ code }) => !UNDECLARED_NAME.includes(code))
        .map(({ messageText }) => `${name}: ${ts.flattenDiagnosticMessageText(messageText, ' ')}`)
    })
  }

  /** Each export, such as `balsa/testing TestCluster`, with the members that Balsa declares for it. */
  exports(): Facts {
    const checker = this.#program.getTypeChecker()
    const exports = this.#source('modules.mts').statements.flatMap((statement, i) => {
      const module = checker.getSymbolAtLocation((statement as ts.ImportDeclaration).moduleSpecifier)!
      return checker.getExportsOfModule(module).map((each): [string, string[]] => {
        const symbol = each.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(each) : each
        const members =
          symbol.flags & ts.SymbolFlags.Type ? membersOf(checker.getDeclaredTypeOfSymbol(symbol)) : []
        return [`${this.#modules[i]} ${each.name}`, [...new Set(members)]]
      })
    })
    return Object.fromEntries(exports)
  }

  #source(file: string): ts.SourceFile {
    return this.#program.getSourceFile(join(this.#directory, file))!
  }
}

/** For a union, the strings that it consists of, or the members of all its variants. */
function membersOf(type: ts.Type): string[] {
  if (type.isUnion()) return type.types.flatMap(membersOf)
  if (type.isStringLiteral()) return [type.value]
  return type
    .getProperties()
    .filter(({ declarations }) => !declarations?.[0]?.getSourceFile().fileName.includes('/node_modules/'))
    .map(({ name }) => name)
}

function modulesOf(root: string): string[] {
  const { exports } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as {
    exports: Record<string, { types?: string }>
  }
  // `balsa/grpc-js` has the exports of `balsa`.
  const paths = Object.keys(exports).filter(
    (path) => exports[path]!.types !== undefined && path !== './grpc-js',
  )
  return paths.map((path) => `balsa${path.slice(1)}`)
}
