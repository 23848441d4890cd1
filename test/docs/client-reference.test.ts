import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { fileURLToPath } from 'node:url'
import ts from 'typescript'
import { sectionOf } from './support/client-pages.ts'

const LIBRARY = fileURLToPath(new URL('../../src/index.ts', import.meta.url))
const CLIENT = fileURLToPath(new URL('../../src/client', import.meta.url))

// Only the client's own names are compared, so skip its imports, which take seconds to load.
const program = ts.createProgram([LIBRARY, ...ts.sys.readDirectory(CLIENT, ['.ts'])], {
  noResolve: true,
  module: ts.ModuleKind.NodeNext,
  lib: ['lib.es5.d.ts'],
  types: [],
  strict: true,
})
const checker = program.getTypeChecker()
const library = checker.getSymbolAtLocation(program.getSourceFile(LIBRARY)!)!

function exported(name: string): ts.Type {
  const symbol = checker.tryGetMemberInModuleExports(name, library)
  assert.ok(symbol, `the library exports no ${name}`)
  return checker.getDeclaredTypeOfSymbol(checker.getAliasedSymbol(symbol))
}

/** The public members of a type, or of all variants of a union. */
function membersOf(type: ts.Type): string[] {
  if (type.isUnion()) return type.types.flatMap(membersOf)
  return type
    .getProperties()
    .filter(
      (member) =>
        /^[a-z]/.test(member.name) && !member.getJsDocTags().some(({ name }) => name === 'internal'),
    )
    .map(({ name }) => name)
}

/** The options of all overloads of a method. */
function optionsOf(method: string): string[] {
  const member = exported('BalsaClient').getProperty(method)
  assert.ok(member, `a client has no ${method}`)
  return checker
    .getTypeOfSymbol(member)
    .getCallSignatures()
    .flatMap(({ parameters }) => {
      // The compiler numbers destructured parameters.
      const options = parameters.find(({ name }) => /^(options|__\d)$/.test(name))
      return options === undefined ? [] : membersOf(checker.getTypeOfSymbol(options))
    })
}

/** The rows under a heading that start with code. Each cell is the list of names formatted as code in it. */
function rowsUnder(heading: string): string[][][] {
  return Array.from(sectionOf(heading).matchAll(/^\| (`.*)\|$/gm), ([, row]) =>
    row!.split('|').map((cell) => Array.from(cell.matchAll(/`(\w*)[^`]*`/g), ([, name]) => name!)),
  )
}

function namesUnder(heading: string): Set<string> {
  return new Set(rowsUnder(heading).flatMap(([names]) => names!))
}

describe('docs/client-reference.md, compared with the types,', () => {
  it('lists the client options', () => {
    assert.deepEqual(namesUnder('Options'), new Set(membersOf(exported('ClientOptions'))))
    assert.deepEqual(namesUnder('TLS'), new Set(membersOf(exported('TlsOptions'))))
  })

  it('lists the options of each method', () => {
    const common = membersOf(exported('ReadOptions'))
    for (const [names, , options] of rowsUnder('Methods')) {
      const method = names![0]!
      // These never read values.
      const unlisted = ['keys', 'keyTexts', 'list'].includes(method) ? [...common, 'keysOnly'] : common
      const own = optionsOf(method).filter((name) => !unlisted.includes(name))
      assert.deepEqual({ [method]: new Set(options) }, { [method]: new Set(own) })
    }
  })

  it('explains every call option', () => {
    assert.deepEqual(
      namesUnder('Call options'),
      new Set(membersOf(exported('BalsaClient')).flatMap(optionsOf)),
    )
  })

  it('lists the members of return types', () => {
    for (const [names, , members] of rowsUnder('Results')) {
      const name = names![0]!
      assert.deepEqual({ [name]: new Set(members) }, { [name]: new Set(membersOf(exported(name))) })
    }
  })

  it('lists every field of conditions and operations', () => {
    const code = ['Ranges', 'Transactions'].flatMap((heading) => sectionOf(heading).match(/`[^`\n]+`/g) ?? [])
    const words = new Set(code.join().match(/\w+/g))
    const fields = ['If', 'Operation'].map(exported).flatMap(membersOf)
    assert.deepEqual(
      fields.filter((field) => !words.has(field)),
      [],
    )
  })
})
