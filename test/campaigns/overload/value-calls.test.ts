import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import { describe, it } from 'node:test'
import { fileURLToPath } from 'node:url'
import { loadSync, type MethodDefinition } from '@grpc/proto-loader'
import { VALUE_CALLS } from '../../../campaigns/overload/value-calls.ts'

const PROTOS = fileURLToPath(new URL('../../../protos', import.meta.url))

interface MessageType {
  readonly name: string
  readonly field: readonly { readonly typeName: string }[]
}

/** The paths of the methods in a directory whose response can contain a KeyValue. */
function methodsWithValues(dir: string): string[] {
  const files = readdirSync(`${PROTOS}/${dir}`).map((file) => `${dir}/${file}`)
  const definitions = Object.values(loadSync(files, { includeDirs: [PROTOS] }))
  const messages = definitions.flatMap(({ type }) => (type && 'field' in type ? [type as MessageType] : []))
  const holders = new Set(['KeyValue'])
  for (const holder of holders)
    for (const { name, field } of messages)
      if (field.some(({ typeName }) => typeName.split('.').at(-1) === holder)) holders.add(name)
  return definitions
    .flatMap((each) => ('format' in each ? [] : Object.values<MethodDefinition<object, object>>(each)))
    .filter(({ responseType }) => holders.has((responseType.type as MessageType).name))
    .map(({ path }) => path)
}

describe('the calls that are tried with large values', () => {
  it('cover every method that can return a value', () => {
    const source = readFileSync(new URL('../../../src/console/keys/types.ts', import.meta.url), 'utf8')
    const inConsole = source
      .split(/^ {2}(?=\w+\(request)/m)
      .slice(1)
      .filter((method) => /KeyValue|WriteResult/.test(method))
      .map((method) => method.split('(')[0])
    // Nodes call this one, with --follower.
    const tried = new Set(['/balsa.v1.Raft/Forward', ...VALUE_CALLS.map(({ method }) => method)])
    assert.deepEqual(tried, new Set([...['balsa/v1', 'etcd'].flatMap(methodsWithValues), ...inConsole]))
  })
})
