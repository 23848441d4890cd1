import assert from 'node:assert/strict'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { generateHybridIdentity, generateX25519Identity, identityToRecipient } from 'age-encryption'
import { UsageError } from '../../src/cli/failure.ts'
import type { CliContext } from '../../src/cli/context.ts'
import { checkName } from '../../src/cli/mistakes.ts'
import { SETTING_KEYS } from '../../src/config/settings.ts'
import { BalsaClient } from '../../src/index.ts'
import { allFeatures, type LiveNode, startLiveNode } from '../support/live-cluster.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { until } from '../support/until.ts'
import { balsa } from './support/balsa.ts'

describe('a command that may not do what was meant', () => {
  let node: LiveNode
  const run = (line: string, ...more: string[]) =>
    balsa('--endpoints', node.clientAddress, ...line.split(' '), ...more)
  before(async () => allFeatures([(node = await startLiveNode())]))
  after(() => node.stop())

  it('warns about a wildcard, and still takes it literally', async () => {
    assert.equal((await run('role add web')).exitCode, 0)
    for (const line of [
      'quota set tmp/* --keys 1',
      'role grant web read tmp/*',
      'role grant web read tmp/… --prefix',
      'count tmp/*',
      'get --prefix tmp/*',
      'delete --prefix tmp/*',
      'copy tmp/* old/',
    ])
      assert.match((await run(line)).errors, /warning: "tmp\/[*…]" is taken literally.* use tmp\//, line)
    assert.match((await run('quota ls')).text, /^tmp\/\* /m)
    for (const line of [
      'put tmp/* 1',
      'get tmp/*',
      'quota set fine/ --keys 1',
      'role grant web read fine/ --prefix',
    ])
      assert.equal((await run(line)).errors, '', line)
    assert.match((await run('role grant web read jobs/')).errors, /only the key "jobs\/".*--prefix/)
    assert.match((await run('role')).text, /fine\/ --prefix/)
  })

  it('says when a rate limit applies to nobody', async () => {
    assert.match(
      (await run('rate-limit set mobile --requests 5')).errors,
      /applies to nobody.*access control is off/,
    )
    assert.equal((await run('rate-limit set 10.0.0.1 --requests 5')).errors, '')
    assert.match(
      (await run('rate-limit ls')).text,
      /^10.0.0.1 .* enforce\nmobile .* enforce, but applies to nobody/m,
    )
  })

  it('kills a client by its name, unless several have it', async () => {
    const connect = () => new BalsaClient({ endpoints: [node.clientAddress], name: 'mobile' })
    await using one = connect()
    await one.get('k')
    assert.match((await run('clients kill mobile')).text, /^Closed n1-\d+/)
    await using two = connect()
    await Promise.all([one.get('k'), two.get('k')])
    assert.match(
      (await run('clients kill mobile')).errors,
      /2 connections. Pass one of their ids: n1-\d+, n1-\d+/,
    )
  })

  it('says that a compaction had been done before', async () => {
    const { revision } = JSON.parse((await run('put k 1 --json')).text) as { revision: number }
    assert.match((await run(`compact ${revision}`)).text, /^compacted/)
    assert.match((await run(`compact ${revision}`)).text, /was already compacted/)
  })

  it('refuses to mix post-quantum and classic keys', async () => {
    const keys = await Promise.all(
      [generateX25519Identity(), generateHybridIdentity()].map(async (key) => identityToRecipient(await key)),
    )
    const backUp = (list: string) => run('backup --encrypt-to', list, join(temporaryDirectory(), 'file'))
    const startArchive = run('archive start --encrypt-to', keys.join(), temporaryDirectory())
    for (const refused of [await startArchive, await backUp(keys.join())]) {
      assert.match(refused.errors, /use keys of one kind/)
      assert.equal(refused.exitCode, 2)
    }
    const { exitCode, errors } = await backUp(keys[1]!)
    assert.equal(exitCode, 0, errors)
    assert.doesNotMatch(errors, /warning/)
  })

  it('refuses a path that is named like a subcommand, in a script too', async () => {
    await assert.rejects(checkName({} as CliContext, 'ls'), UsageError)
    await checkName({} as CliContext, './ls')
  })

  it('counts with incr', async () => {
    assert.deepEqual(
      [(await run('incr n')).text, (await run('incr n -5 --json')).text],
      ['1\n', '{"value":"-4"}\n'],
    )
    for (const line of ['incr n 1.5', 'incr n 9223372036854775808'])
      assert.equal((await run(line)).exitCode, 2)
    assert.match(
      (await run('transaction {"then":[{"increment":"n","by":6}]} --json')).text,
      /"results":\[{"value":2}]/,
    )
  })

  it('stops a counter at its bounds', async () => {
    assert.equal((await run('incr credit -2 --min -2 --max 0')).text, '-2\n')
    for (const line of [
      'incr credit -1 --min -2',
      'incr credit 3 --max 0',
      'transaction {"if":[{"key":"credit","is":"<","value":-1}],"then":[{"increment":"credit","max":-2}]}',
    ]) {
      const { exitCode, errors } = await run(`${line} --json`)
      assert.match(errors, /"code":"OUT_OF_BOUNDS".*credit.*is -2/)
      assert.equal(exitCode, 1)
    }
    for (const flags of ['--min x', '--max 1.5', '--min 2 --max 1'])
      assert.equal((await run(`incr credit ${flags}`)).exitCode, 2)
  })

  it('shows the requests that a rate limit refuses', async () => {
    assert.equal((await run('rate-limit set 127.0.0.1 --requests 1')).exitCode, 0)
    await using busy = new BalsaClient({ endpoints: [node.clientAddress], timeoutMs: 50 })
    await until('refusals', async () => {
      await Promise.allSettled(Array.from({ length: 20 }, () => busy.get('k')))
      return (await run('clients')).text.includes('refused/s')
    })
  })
})

describe('help', () => {
  it('is named by a usage error', async () => {
    assert.match((await balsa('rate-limit', 'set')).errors, /See `balsa help rate-limit set` for usage/)
    assert.match((await balsa('del', '--frobnicate')).errors, /See `balsa help delete` for usage/)
    assert.match((await balsa('frobnicate')).errors, /See `balsa help` for usage/)
  })

  it('groups all settings of serve, with the advanced ones last', async () => {
    const { text } = await balsa('help', 'serve')
    assert.equal(text.match(/^  --\S+ [<[]/gm)?.length, SETTING_KEYS.length + 1)
    assert.match(text, /^Options:[^]*--data [^]*^Cluster:[^]*^TLS:[^]*^Advanced[^]*--checkpoint-bytes /m)
  })
})
