import assert from 'node:assert/strict'
import { existsSync, readdirSync, renameSync } from 'node:fs'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { pino } from 'pino'
import { resolveConfig } from '../../src/config/config.ts'
import { shellPath } from '../../src/config/shell-path.ts'
import { ConfigurationError } from '../../src/common/errors.ts'
import { startNode } from '../../src/server/node.ts'
import { startLiveNode } from '../support/live-cluster.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { needs } from '../support/needs.ts'

describe('a path with unexpanded shell syntax', needs('posix'), () => {
  const here = process.cwd()
  let folder = ''
  before(() => {
    folder = temporaryDirectory()
    process.chdir(folder)
  })
  after(() => process.chdir(here))

  it('is detected by its quotes or a home directory shorthand', () => {
    const cases: Record<string, string | undefined> = {
      '"/data"': '/data',
      "'/data dir'": '/data dir',
      '~': '/users/ann',
      '~/balsa': '/users/ann/balsa',
      '"~/balsa"': '/users/ann/balsa',
      '$HOME/balsa': '/users/ann/balsa',
      '${HOME}/balsa': '/users/ann/balsa',
      '/data': undefined,
      '/data/~/a"b"': undefined,
      '~balsa': undefined,
      '$HOMES/a': undefined,
      '"': undefined,
    }
    for (const [path, meant] of Object.entries(cases))
      assert.equal(shellPath(path, '/users/ann')?.expanded, meant, path)
  })

  it('is rejected before anything is created, and the intended path is suggested', async () => {
    const settings: [Record<string, string>, RegExp][] = [
      [{ data: '"/balsa"' }, /^--data "\/balsa" has quotes, which only a shell removes: use \/balsa$/],
      [{ data: '~/balsa' }, /^--data ~\/balsa starts with ~, which only a shell expands: use .*\/balsa$/],
      [{ data: 'n1', tlsCert: '"/n1.crt"', tlsKey: '/n1.key' }, /^--tls-cert "\/n1.crt" has quotes/],
    ]
    for (const [each, message] of settings) {
      const refused = startLiveNode(each)
      await assert.rejects(
        refused,
        (error) => error instanceof ConfigurationError && message.test(error.message),
      )
    }
    assert.deepEqual(readdirSync(folder), [])
  })

  it("is accepted with a warning if it already holds a node's data", async () => {
    await using first = await startLiveNode({ data: 'n1' })
    await first.stop()
    renameSync('n1', '"n1"')
    let log = ''
    const logger = pino({ level: 'warn' }, { write: (line: string) => void (log += line) })
    const flags = { data: '"n1"', listen: '127.0.0.1:0', peerListen: '127.0.0.1:0' }
    const node = await startNode(resolveConfig({ flags }).config, { logger, version: '1.2.3' })
    await node.stop()
    assert.equal(node.incarnation, first.incarnation)
    assert.match(log, new RegExp(`has quotes.* this node uses ${join(folder, '.*n1')}.* move that to n1,`))
    assert.ok(!existsSync('n1'))
  })
})
