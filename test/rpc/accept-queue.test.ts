import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'
import { it } from 'node:test'
import { needs } from '../support/needs.ts'
import { testServer } from './support.ts'

/** More than Node's default backlog. */
const CLIENTS = 600
const LIMIT_FILE = '/proc/sys/net/core/somaxconn'

const hasRoom = existsSync(LIMIT_FILE) && Number(readFileSync(LIMIT_FILE, 'utf8')) >= CLIENTS
const BACKLOG = { what: `a net.core.somaxconn of at least ${CLIENTS}`, isMet: hasRoom }

it('lets a crowd of clients connect while the server is busy', needs('linux', BACKLOG), async (t) => {
  const server = testServer()
  t.after(() => server.destroy())
  const port = await server.listen('127.0.0.1', 0)
  const crowd = `let waiting = ${CLIENTS}
    for (let i = 0; i < ${CLIENTS}; i++) net.connect(${port}, '127.0.0.1', () => --waiting || process.exit())`
  // This blocks the server, so every connection must fit in the kernel's queue.
  const { status, stderr } = spawnSync(process.execPath, ['--eval', crowd], { timeout: 20_000 })
  assert.equal(status, 0, `not all clients could connect\n${String(stderr)}`)
})
