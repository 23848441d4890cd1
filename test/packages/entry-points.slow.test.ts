// Searches of the entry points' code and types, so that a new setting or class cannot be forgotten.
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { describe, it } from 'node:test'
import ts from 'typescript'
import { SETTING_KEYS } from '../../src/config/settings.ts'

const ROOT = fileURLToPath(new URL('../../', import.meta.url))
const readJson = <T>(name: string): T => JSON.parse(readFileSync(ROOT + name, 'utf8')) as T

const { exports } = readJson<{ exports: Record<string, { default?: string }> }>('package.json')
const entryPoints = Object.values(exports).flatMap(
  (entry) => entry.default?.replace(/^\.\/dist\/(.*)\.js$/, `${ROOT}src/$1.ts`) ?? [],
)
const { compilerOptions } = readJson<{ compilerOptions: object }>('tsconfig.json')
const program = ts.createProgram(
  entryPoints,
  ts.convertCompilerOptionsFromJson(compilerOptions, ROOT).options,
)
const checker = program.getTypeChecker()

const isOurs = (node: ts.Node): boolean => node.getSourceFile().fileName.startsWith(`${ROOT}src/`)

/** Parts of a node take the configuration under narrower types of their own. */
function declaresSetting({ parent }: ts.Declaration): boolean {
  if (parent.getSourceFile().fileName.startsWith(`${ROOT}src/config/`)) return true
  return ts.isInterfaceDeclaration(parent) && /(Settings|Limits|Policy)$/.test(parent.name.text)
}

/** The settings that a node's code reads. The command line is not part of any entry point. */
function propertiesRead(): Set<string> {
  const names = new Set<string>()
  const visit = (node: ts.Node): void => {
    if (ts.isPropertyAccessExpression(node)) add(node.expression, node.name.text)
    else if (ts.isBindingElement(node)) add(node.parent, (node.propertyName ?? node.name).getText())
    node.forEachChild(visit)
  }
  const add = (owner: ts.Node, name: string): void => {
    if (names.has(name) || !SETTINGS.includes(name)) return
    const declarations = checker.getTypeAtLocation(owner).getProperty(name)?.declarations ?? []
    if (declarations.some(declaresSetting)) names.add(name)
  }
  for (const file of program.getSourceFiles().filter(isOurs))
    if (
      !/^src\/(client|config|testing|tools|api\/console|telemetry\/tracing)\//.test(
        file.fileName.slice(ROOT.length),
      )
    )
      visit(file)
  return names
}

const SETTINGS: readonly string[] = SETTING_KEYS.map((key) => (key === 'data' ? 'dataDir' : key))

/** Every type that a program can obtain from an exported value, through calls, properties and callbacks. */
function obtainableTypes(): Set<ts.Type> {
  const types = new Set<ts.Type>()
  const seen = new Set<ts.Node>()
  const isNew = (node: ts.Node | undefined): boolean =>
    node !== undefined && isOurs(node) && !seen.has(node) && !!seen.add(node)
  const visitSymbol = (symbol: ts.Symbol): void => visit(checker.getTypeOfSymbol(symbol))
  const visit = (type: ts.Type): void => {
    if (types.has(type)) return
    types.add(type)
    if (type.isUnion()) return type.types.forEach(visit)
    if ((type as ts.ObjectType).objectFlags & ts.ObjectFlags.Reference)
      checker.getTypeArguments(type as ts.TypeReference).forEach(visit)
    for (const signature of [...type.getCallSignatures(), ...type.getConstructSignatures()]) {
      if (!isNew(signature.declaration)) continue
      visit(signature.getReturnType())
      const callbacks = signature.parameters.flatMap((each) =>
        checker.getTypeOfSymbol(each).getCallSignatures(),
      )
      callbacks.flatMap(({ parameters }) => parameters).forEach(visitSymbol)
    }
    for (const property of type.getProperties()) {
      const isPrivate =
        property.name.startsWith('#') || property.getJsDocTags().some(({ name }) => name === 'internal')
      if (property.name === 'prototype' || (!isPrivate && isNew(property.declarations?.[0])))
        visitSymbol(property)
    }
  }
  for (const path of entryPoints)
    checker
      .getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(path)!)!)
      .forEach(visitSymbol)
  return types
}

describe('the entry points', () => {
  it('use every setting without the command line', () => {
    const read = propertiesRead()
    assert.deepEqual(
      SETTINGS.filter((name) => !read.has(name)),
      [],
    )
  })

  it('support `await using` on everything that can be ended', () => {
    const ending =
      /^(close|stop|release|unlock|revoke|resign|cancel|abort|disconnect|destroy|dispose|end|shutdown)$/
    const canEnd = (method: ts.Symbol): boolean =>
      ending.test(method.name) &&
      method.declarations!.some(isOurs) &&
      checker.getTypeOfSymbol(method).getCallSignatures().length > 0
    const closable = [...obtainableTypes()].filter((type) => type.getProperties().some(canEnd))
    const namesOf = (types: ts.Type[]): string[] => types.map((type) => checker.typeToString(type))
    for (const name of ['BalsaClient', 'EmbeddedNode', 'Lock', 'Relay', 'TestCluster'])
      assert.ok(namesOf(closable).includes(name), name)
    const lacking = closable.filter(
      (type) => !type.getProperties().some(({ name }) => /^__@(asyncDispose|dispose)@/.test(name)),
    )
    assert.deepEqual(namesOf(lacking), [])
  })
})
