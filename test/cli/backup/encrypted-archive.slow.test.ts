import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { BalsaClient } from '../../../src/client/client.ts'
import { allFeatures, startLiveNode } from '../../support/live-cluster.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { until } from '../../support/until.ts'
import { balsa, balsaOk } from '../support/balsa.ts'

describe('the commands for an encrypted archive', () => {
  it('start it, keep its keys, read it only with the right one, turn encryption off, and use no defaults after a stop', async () => {
    const [place, dir] = [temporaryDirectory(), temporaryDirectory()]
    const [key, other, restored] = [join(dir, 'key'), join(dir, 'other'), join(dir, 'restored')]
    const recipient = (await balsa('keygen', key)).text.trim()
    await balsaOk('keygen', other)
    await using node = await startLiveNode()
    await allFeatures([node])
    await using client = new BalsaClient({ endpoints: [node.clientAddress], timeoutMs: 30_000 })
    const run = (...args: string[]) => balsa(...args, '--endpoints', node.clientAddress, '--timeout', '30s')
    const start = async (...flags: string[]) => (await run('archive', 'start', place, ...flags)).text

    assert.ok((await start('--encrypt-to', recipient)).includes(`Encrypted to: ${recipient}`))
    assert.ok((await start('--archive-lag', '100ms')).includes(`Encrypted to: ${recipient}`))
    await until('the base', async () => Boolean((await client.status()).nodes[0]!.archive?.baseAtMs))
    await client.put('city', 'London')

    for (const [args, output] of [
      [['archive', 'log'], /put\tcity/],
      [['archive', 'get', 'city'], /London/],
      [['archive', 'verify'], /is intact/],
      [['restore', place, '--dir', restored, '--nodes', '1'], /^Restored/],
    ] as const) {
      const [missing, wrong] = [await run(...args), await run(...args, '--identity', other)]
      assert.deepEqual([missing.exitCode, wrong.exitCode, existsSync(restored)], [2, 2, false])
      assert.match(missing.errors, /specify its private key/)
      assert.match(wrong.errors, /wrong key/)
      assert.match((await run(...args, '--identity', key)).text, output)
    }
    assert.match(await start('--no-encryption'), /Not encrypted/)

    await run('archive', 'stop')
    for (const flags of [[], ['--keep', '1d'], ['--no-encryption'], ['--encrypt-to', recipient]]) {
      const { exitCode, errors } = await run('archive', 'start', place, ...flags)
      assert.equal(exitCode, 2)
      assert.match(errors, /already holds an archive.*--keep.*--encrypt-to.*--no-encryption/)
    }
    assert.match(await start('--keep', '1d', '--encrypt-to', recipient), /for 1d[^]*Encrypted to/)
    await run('archive', 'stop')
    assert.match(await start('--keep', '2d', '--no-encryption'), /for 2d[^]*Not encrypted/)
  })
})
