import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { describe, it } from 'node:test'
import { RUN_TYPESCRIPT } from '../../scripts/lib/typescript.mjs'
import { bool, bytes, list, message, optional, string, uint } from '../../src/wire/encoding/codec.ts'
import { decodeCommand, encodeCommand } from '../../src/wire/log/command.ts'
import { WireError } from '../../src/wire/encoding/protobuf.ts'

interface Part {
  readonly name: string
}

interface Point {
  readonly type: 'point'
  readonly x: number
}

type Shape = Point | { readonly type: 'part'; readonly part: Part }

interface Whole {
  readonly id: number
  readonly flag: boolean
  readonly parts: readonly Part[]
  readonly note: Uint8Array | undefined
  readonly shape: Shape
}

const whole = (): ReturnType<typeof message<Whole>> => {
  const part = message<Part>({ name: [1, string] })
  return message<Whole>({
    id: [1, uint],
    flag: [2, bool],
    parts: [3, list(part, 'parts')],
    note: [20, optional(bytes)],
    shape: {
      fields: { point: [4, message<Point>({ type: 'point', x: [1, uint] })], part: [5, part, 'part'] },
      once: 'a shape',
      needed: 'there is no shape',
    },
  })
}

const values: readonly Whole[] = [
  { id: 0, flag: false, parts: [], note: undefined, shape: { type: 'point', x: 0 } },
  {
    ...{ id: 300, flag: true, parts: [{ name: '' }, { name: 'é'.repeat(200) }], note: Buffer.alloc(0) },
    shape: { type: 'part', part: { name: 'p' } },
  },
]

describe('a message defined by its fields', () => {
  it('has the same bytes and values on first use and after frequent use', () => {
    const type = whole()
    for (const value of values) {
      const first = type.encode(value)
      assert.equal(type.sizeOf(value), first.length)
      for (let i = 0; i < 1000; i++) {
        assert.deepEqual(type.encode(value), first)
        assert.deepEqual(type.decode(first), value)
      }
    }
    assert.equal(type.encode(values[0]!).toString('hex'), '2200')
  })

  it('rejects invalid bytes with the same message', () => {
    const type = whole()
    for (let i = 0; i < 1000; i++) {
      assert.throws(() => type.decode(Buffer.alloc(0)), new WireError('there is no shape'))
      assert.throws(
        () => type.decode(Buffer.from('22002200', 'hex')),
        new WireError('a message has a shape twice'),
      )
    }
  })

  it('works when code generation from strings is disallowed', () => {
    const command = {
      session: 1,
      sequence: 2,
      firstUnacked: 2,
      operation: { type: 'delete', key: Buffer.from('k') },
    }
    const encoded = Buffer.from(encodeCommand(command as never)).toString('hex')
    const source = new URL('../../src/wire/log/command.ts', import.meta.url)
    const script = `
      import { decodeCommand, encodeCommand } from ${JSON.stringify(source.href)}
      let bytes = Buffer.from('${encoded}', 'hex')
      for (let i = 0; i < 1000; i++) bytes = encodeCommand(decodeCommand(bytes))
      console.log(Buffer.from(bytes).toString('hex'))`
    const flags = [...RUN_TYPESCRIPT, '--disallow-code-generation-from-strings', '--input-type=module']
    assert.equal(
      execFileSync(process.execPath, [...flags, '--eval', script], { encoding: 'utf8' }).trim(),
      encoded,
    )
    assert.equal(decodeCommand(Buffer.from(encoded, 'hex')).sequence, 2)
  })
})
