import assert from 'node:assert/strict'
import { mkdir, readdir, utimes, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { Writable } from 'node:stream'
import { describe, it } from 'node:test'
import { pino } from 'pino'
import { BalsaClient } from '../../src/client/client.ts'
import { resolveConfig } from '../../src/config/config.ts'
import { startNode } from '../../src/server/node.ts'
import { temporaryFolder } from '../support/temporary-folder.ts'
import { until } from '../support/until.ts'

/** Starts a node that warms up with this folder for temporary files, and writes to it. Resolves to a function that returns its log. */
async function startWarm(t: { after: (run: () => void) => void }, temporary: string): Promise<() => string> {
  const { TMPDIR } = process.env
  t.after(() => {
    if (TMPDIR === undefined) delete process.env.TMPDIR
    else process.env.TMPDIR = TMPDIR
  })
  process.env.TMPDIR = temporary
  let log = ''
  const lines = new Writable({
    write(line, _, done) {
      log += String(line)
      done()
    },
  })
  const flags = { data: join(temporaryFolder(), 'data'), listen: '127.0.0.1:0', peerListen: '127.0.0.1:0' }
  const { config } = resolveConfig({ flags: { ...flags, warmUp: 'on' } })
  const node = await startNode(config, { logger: pino({ level: 'debug' }, lines), version: '' })
  const client = new BalsaClient({ endpoints: [node.clientAddress] })
  try {
    assert.equal(await client.get('k0'), undefined, 'its own store has nothing of it')
  } finally {
    await client.close()
    await node.stop()
  }
  return () => log
}

describe('the warm-up', () => {
  it('does not prevent the start where it fails', async (t) => {
    const file = join(temporaryFolder(), 'file')
    await writeFile(file, '')
    const log = await startWarm(t, file)
    assert.match(log(), /the warm-up failed/)
  })

  it('leaves nothing behind, also of killed processes, and is done once in a process', async (t) => {
    const temporary = temporaryFolder()
    for (const name of ['balsa-warm-up-killed', 'balsa-warm-up-running', 'other'])
      await mkdir(join(temporary, name, 'n1'), { recursive: true })
    for (const name of ['balsa-warm-up-killed', 'other']) await utimes(join(temporary, name), 0, 0)
    const log = await startWarm(t, temporary)
    await until('it to be done', () => /"milliseconds":\d+,"msg":"warmed up"/.test(log()))
    assert.deepEqual((await readdir(temporary)).sort(), ['balsa-warm-up-running', 'other'])
    assert.doesNotMatch((await startWarm(t, temporary))(), /warm/)
  })
})
