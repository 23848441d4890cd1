import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { it } from 'node:test'
import ts from 'typescript'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { typeChanges } from './type-changes.ts'

/** A type in a release, the same in the build, and the change to report. */
const CASES: readonly (readonly [before: string, now: string, change?: string])[] = [
  ['{ a: 1 }', '{ a: 1; b?: 2 }'],
  ['<T>(a: T) => T[]', '<U>(a: U, b?: 1) => U[]'],
  ['{ a?: 1 }', '{ a?: 1 | 2 }', '.a gains 2'],
  ['{ a: 1; b?: 2 }', '{ a: 1 }', '.b is removed'],
  ['{ a: 1 }', '{ a: 1; b: 2 }', '.b is new and required'],
  ['{ a?: unknown }', '{ a: unknown }', '.a becomes required'],
  ['{ a: 1; b?: 2 } | { c: 1 }', '{ a: 1 } | { c: 1 }', '.b is removed'],
  ['{ f(a: 1): void }', '{ f(a: 1 | 2): void }', '.f(a) gains 2'],
  ['{ f(a: 1 | 2): void }', '{ f(a: 1): void }', '.f(a) loses 2'],
  ['() => void', '(a: 1) => void', '(a) is new and required'],
  ['() => Promise<(1 | 2)[]>', '() => Promise<1[]>', '() loses 2'],
  ['new (a: string) => object', 'new (a: number) => object', '.constructor(a) changes from string to number'],
  ['{ (a: 1): 1; (): 2 }', '{ (): 2 }', ' has 1 signatures instead of 2'],
  ['Record<string, 1>', 'Record<string, 1 | 2>', '[] gains 2'],
  ['{ a: 1[] }', '{ a: readonly 1[] }', '.a changes from 1[] to readonly 1[]'],
]

it('finds the changes of types in both directions of assignment', () => {
  const files = [0, 1].map((side) => {
    const file = join(temporaryDirectory(), 'types.d.ts')
    writeFileSync(file, CASES.map((each, i) => `export type T${i} = ${each[side]}\n`).join(''))
    return file
  })
  const program = ts.createProgram(files, { strict: true, lib: ['lib.es5.d.ts'], types: [] })
  const checker = program.getTypeChecker()
  const [old, current] = files.map((file) =>
    checker.getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(file)!)!),
  )
  const pairs = old!.map((before, i) => ({ module: 'm', before, now: current![i]! }))
  const expected = CASES.flatMap(([, , change], i) => (change === undefined ? [] : `m: T${i}${change}`))
  assert.deepEqual(typeChanges(checker, pairs), expected.sort())
})
