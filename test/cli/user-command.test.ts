import assert from 'node:assert/strict'
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { BalsaClient } from '../../src/client/client.ts'
import { type LiveNode, startLiveNode } from '../support/live-cluster.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { balsaIn, realWorld } from './support/balsa.ts'

describe("a user's command without --", () => {
  const script = join(temporaryDirectory(), 'record.cjs')
  const record = `${script}.json`
  let node: LiveNode
  let runs = 0

  before(async () => {
    writeFileSync(
      script,
      'require("fs").writeFileSync(`${__filename}.json`, JSON.stringify(process.argv.slice(2)))',
    )
    node = await startLiveNode()
  })
  after(() => node[Symbol.asyncDispose]())

  /** `received` is undefined if the command did not run. */
  async function run(line: string) {
    rmSync(record, { force: true })
    const words = { NAME: [`name${++runs}`], COMMAND: [process.execPath, script] }
    const args = line.split(' ').flatMap((word) => words[word as keyof typeof words] ?? word)
    const world = realWorld({ env: { BALSA_ENDPOINTS: node.clientAddress } })
    const result = await balsaIn(world, '--timeout', '1m', ...args)
    const received = existsSync(record) ? (JSON.parse(readFileSync(record, 'utf8')) as string[]) : undefined
    return { ...result, received }
  }

  it("runs although an option's value looks like a request for the version", async () => {
    for (const value of ['-V', '-V1', '--version']) {
      const { exitCode, errors, received } = await run(`elect NAME --value ${value} -- COMMAND a`)
      assert.deepEqual([exitCode, received], [0, ['a']], errors)
    }
  })

  for (const wrapper of ['once --remember 1d', 'lock', 'elect']) {
    it(`is refused by ${wrapper} if an option after it would keep it from running`, async () => {
      const helps = ['-h', '-h db1 shop', 'a --help', '-hdb1', '-h127.0.0.1', '-V', '-V1.2', '--version']
      for (const tail of [...helps, '--json -h', '-h -- a', '-a', '--times', '--key=secret']) {
        const { exitCode, text, errors, received } = await run(`${wrapper} NAME COMMAND ${tail}`)
        assert.deepEqual([exitCode, text, received], [2, '', undefined], tail)
        assert.match(errors, /nothing was run\. Put -- before the command/)
        assert.doesNotMatch(errors, /secret/)
      }
    })

    it(`loses the options of ${wrapper}, with a warning`, async () => {
      for (const [tail, taken] of [
        ['a --timeout 30s b --json', '--timeout, --json'],
        ['a b --ttl=1m', '--ttl'],
        ['a -- b', '--'],
      ]) {
        const { exitCode, errors, received } = await run(`${wrapper} NAME COMMAND ${tail}`)
        assert.deepEqual([exitCode, received], [0, ['a', 'b']], errors)
        assert.ok(errors.startsWith(`balsa: warning: Balsa takes ${taken} for itself`), errors)
      }
    })

    it(`gets no warning from ${wrapper} if it receives all its words`, async () => {
      for (const [line, words] of [
        ['NAME --ttl 1m COMMAND a -5', ['a', '-5']],
        ['NAME --ttl 1m -- COMMAND -h --json -- a', ['-h', '--json', '--', 'a']],
        ['-- NAME COMMAND --version', ['--version']],
      ] as const) {
        const { exitCode, errors, received } = await run(`${wrapper} ${line}`)
        assert.deepEqual([exitCode, errors, received], [0, '', words])
      }
    })

    it(`leaves the help of ${wrapper} alone`, async () => {
      for (const line of [`${wrapper} --help`, `${wrapper} NAME -h`, `help ${wrapper} NAME COMMAND`]) {
        const { exitCode, text } = await run(line)
        assert.deepEqual(
          [exitCode, text.startsWith(`Usage: balsa ${wrapper.split(' ')[0]}`)],
          [0, true],
          line,
        )
      }
    })
  }

  it('is a prefix to list if it ends in a slash and follows `lock ls`', async () => {
    await using client = new BalsaClient({ endpoints: [node.clientAddress] })
    await using _inside = await client.lock('app/a')
    await using _outside = await client.lock('other')
    const { exitCode, text } = await run('lock ls app/ --json')
    const { locks } = JSON.parse(text) as { locks: { key: string }[] }
    assert.deepEqual([exitCode, locks.map(({ key }) => key)], [0, ['app/a']])
  })

  it('is not dropped in favor of a second prefix', async () => {
    const { exitCode, text } = await run('lock ls app/ --prefix other')
    assert.deepEqual([exitCode, text], [2, ''])
  })

  it('still runs under a name that looks like a subcommand', async () => {
    const bare = await run('lock ls COMMAND')
    assert.deepEqual([bare.exitCode, bare.received], [0, []])
    assert.match(bare.errors, /"ls" is taken as a name.*`balsa lock ls --prefix PREFIX`/)
    const separated = await run('lock ls -- COMMAND')
    assert.deepEqual([separated.exitCode, separated.errors, separated.received], [0, '', []])
  })
})
