import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { promisify } from 'node:util'
import { temporaryDirectory } from '../support/temporary-directory.ts'

const PROGRAM = join(import.meta.dirname, '../../scripts/release/audit.mjs')

function builtProject(): string {
  const root = temporaryDirectory()
  const version = '1.0.0'
  const manifest = {
    dependencies: { installed: version },
    devDependencies: { inlined: version, tool: version },
  }
  const packages = {
    '': manifest,
    'node_modules/installed': { version },
    'node_modules/inlined': { version, dev: true },
    'node_modules/tool': { version, dev: true },
  }
  for (const directory of ['dist', 'node_modules/installed'])
    mkdirSync(join(root, directory), { recursive: true })
  writeFileSync(join(root, 'package.json'), JSON.stringify(manifest))
  writeFileSync(join(root, 'package-lock.json'), JSON.stringify({ lockfileVersion: 3, packages }))
  writeFileSync(join(root, 'dist/inlined.json'), JSON.stringify(['node_modules/inlined/']))
  return root
}

/** Runs the audit against a local registry that has an advisory for each of these packages. */
async function audit(vulnerable: string[], status = 200): Promise<string> {
  const advisory = { title: 'A flaw', severity: 'high', url: 'its-page', vulnerable_versions: '*' }
  const advisories = Object.fromEntries(vulnerable.map((name, i) => [name, [{ ...advisory, id: i + 1 }]]))
  await using registry = createServer(({ method, url }, response) => {
    const body =
      method === 'POST' ? advisories : { name: url!.slice(1), versions: { '1.0.0': { version: '1.0.0' } } }
    response.writeHead(status).end(JSON.stringify(body))
  })
  await once(registry.listen(0, '127.0.0.1'), 'listening')
  const cwd = builtProject()
  const env = {
    PATH: process.env.PATH,
    HOME: cwd,
    NODE_ENV: 'production',
    npm_config_registry: `http://127.0.0.1:${(registry.address() as AddressInfo).port}`,
    npm_config_noproxy: '127.0.0.1',
    npm_config_update_notifier: 'false',
  }
  return (await promisify(execFile)(process.execPath, [PROGRAM], { cwd, env })).stdout
}

describe('the audit of a release', () => {
  it('fails for installed and inlined packages', async () => {
    await assert.rejects(audit(['inlined', 'installed']), {
      code: 1,
      stdout: /inlined: A flaw.*installed: A flaw/s,
    })
  })

  it('ignores development tools', async () => {
    assert.equal(await audit(['tool']), 'No advisories for the 2 shipped packages.\n')
  })

  it('fails if the registry refuses', async () => {
    await assert.rejects(audit([], 405), { code: 2, stderr: /registry that supports audits/ })
  })
})
