import assert from 'node:assert/strict'
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { explain, formatFailure } from '../../src/cli/failure.ts'
import { LiveCluster } from '../support/live-cluster.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { balsa, balsaIn, balsaOk, realWorld } from './support/balsa.ts'

const TEXT = 'é\u001b[31m\u009b\u007f\u202e\r\n\t.'
const ESCAPED = 'é\\u001b[31m\\u009b\\u007f\\u202e\\r\\n\\t.'
const KEY = `a/${TEXT}`

describe('control characters', () => {
  let cluster: LiveCluster
  let at: string[]

  before(async () => {
    cluster = await LiveCluster.start(temporaryDirectory(), 1, 'escape')
    at = ['--endpoints', cluster.addresses.join(), '--timeout', '1m']
    await cluster.client.putMany([
      [KEY, TEXT],
      [`b/${TEXT}`, 'taken'],
      ['binary', Uint8Array.of(0x9b, 0xff)],
    ])
    await balsaOk(...at, 'role', 'add', 'reader')
    await balsaOk(...at, 'role', 'grant', 'reader', 'read', KEY)
  })
  after(() => cluster[Symbol.asyncDispose]())

  async function onScreen(...args: string[]): Promise<string> {
    const world = realWorld({ env: { NO_COLOR: '1' } })
    world.stdout.isTTY = world.stderr.isTTY = true
    // A watch ends when its reader is gone.
    if (args[0] === 'watch') world.stdout.once('text', () => world.stdout.destroy())
    const { text, errors } = await balsaIn(world, ...at, ...args)
    // A progress bar may precede the error.
    return text + errors.replace(/^.*?(?=balsa: )/s, '')
  }

  it('are escaped on a terminal in lists, tables and messages', async () => {
    for (const args of [
      ['get', KEY, KEY],
      ['get', '--prefix', 'a/'],
      ['get', TEXT],
      ['get', '--long', KEY],
      ['ls', 'a/'],
      ['history', KEY],
      ['watch', 'a/', '--from-revision', '1'],
      ['cas', KEY, 'old', 'new'],
      ['delete', TEXT],
      ['copy', 'a/', 'b/'],
      ['role'],
      ['transaction', JSON.stringify({ then: [{ get: KEY }] })],
    ]) {
      const shown = await onScreen(...args)
      assert.ok(shown.includes(ESCAPED), JSON.stringify([args, shown]))
      assert.doesNotMatch(shown, /(?![\n\t])\p{C}/u)
    }
  })

  it('keep the line breaks in a single value', async () => {
    const lines = ESCAPED.replace('\\n\\t', '\n\t')
    assert.equal(await onScreen('get', KEY), `${lines}\n`)
    assert.equal(await onScreen('get', '--raw', KEY), lines)
    assert.equal(await onScreen('get', 'binary'), '0x9bff\n')
  })

  it('are escaped in JSON without changing its meaning', async () => {
    const shown = await onScreen('get', KEY, '--json')
    assert.ok(shown.includes(ESCAPED))
    assert.deepEqual(JSON.parse(shown), JSON.parse((await balsa(...at, 'get', KEY, '--json')).text))
  })

  it('are escaped in every message, even in a pipe', async () => {
    const file = join(temporaryDirectory(), 'keys.jsonl')
    writeFileSync(file, JSON.stringify({ key: 'c', value: '', [TEXT]: 1 }))
    await balsaOk(...at, 'put', `expiring/${TEXT}`, '', '--ttl', '1h')
    for (const args of [
      ['cas', KEY, '--absent', 'new'],
      ['get', TEXT],
      ['get', '--hex', TEXT],
      ['get', '--hex', TEXT, '--json'],
      ['get', '--prefix', `${TEXT}*`],
      ['delete', TEXT],
      ['incr', KEY],
      ['copy', 'a/', 'b/'],
      ['export', 'expiring/', join(temporaryDirectory(), 'export.jsonl')],
      ['import', file],
      ['import', TEXT],
      ['backup', 'verify', TEXT],
      ['quota', 'set', TEXT, '--keys', '5'],
      ['quota', 'ls'],
      ['quota', 'rm', TEXT],
      ['job', 'forget', TEXT],
      ['role'],
      ['lock', 'name', '--', TEXT],
      [TEXT],
    ]) {
      const { text, errors } = await balsa(...at, ...args)
      assert.ok((text + errors).includes(ESCAPED), JSON.stringify([args, text, errors]))
      assert.doesNotMatch(text + errors, /(?!\n)\p{C}/u)
    }
  })

  it('are escaped in the report of a bug, whose stack keeps its lines', () => {
    const lines = formatFailure(explain(new Error(TEXT)), false).split('\n')
    assert.deepEqual([lines[0], lines[2]], [`balsa: unexpected error: ${ESCAPED}`, `Error: ${ESCAPED}`])
    assert.match(lines[3]!, /^ +at /)
  })

  it('cannot reach standard error through a function for data', () => {
    const root = new URL('../../src/cli/', import.meta.url)
    const files = readdirSync(root, { recursive: true, encoding: 'utf8' }).filter((name) =>
      name.endsWith('.ts'),
    )
    const writesData = (name: string) =>
      /\b(?:write|print)\(\s*[\w.#]*stderr/.test(readFileSync(new URL(name, root), 'utf8'))
    assert.deepEqual(files.filter(writesData), [])
  })

  it('cannot forge a version, an event or a key in a pipe', async () => {
    const forged = 'x\n99\tforged\r\u2028\u0085'
    const shown = 'x\\n99\tforged\\r\\u2028\\u0085'
    const { revision } = await cluster.client.put(`f/${forged}`, forged, { ttlMs: 3_600_000 })
    const { lease } = (await cluster.client.get(`f/${forged}`))!
    assert.equal((await balsa(...at, 'history', `f/${forged}`)).text, `${revision}\t${shown}\n`)
    assert.ok((await balsa(...at, 'lease', 'show', `${lease}`)).text.endsWith(`\nf/${shown}\n`))
    const world = realWorld()
    world.stdout.once('text', () => world.stdout.destroy())
    const { text } = await balsaIn(world, ...at, 'watch', 'f/', '--from-revision', `${revision}`)
    assert.equal(text, `${revision}\tf/${shown.replace('\t', '\\t')}\t${shown}\n`)
  })

  it('are written to a pipe unchanged by get and ls', async () => {
    assert.equal((await balsa(...at, 'get', '--prefix', 'a/')).text, `${KEY}\t${TEXT}\n`)
    assert.equal((await balsa(...at, 'ls', 'a/')).text, `${KEY}\n`)
    assert.deepEqual((await balsa(...at, 'get', '--raw', 'binary')).bytes, Buffer.of(0x9b, 0xff))
  })
})
