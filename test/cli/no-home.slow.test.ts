import assert from 'node:assert/strict'
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { fileURLToPath } from 'node:url'
import { needs } from '../support/needs.ts'
import { reservePorts } from '../support/ports.ts'
import { run } from '../support/programs.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { until } from '../support/until.ts'

const MAIN = fileURLToPath(new URL('../../dist/cli/main.js', import.meta.url))

/** Arguments for `unshare`. The user id is one that OpenShift might assign. */
const WITHOUT_HOME = [
  '--map-user=1000660000',
  'env',
  '--unset=HOME',
  '--unset=XDG_STATE_HOME',
  process.execPath,
]
const BALSA = [...WITHOUT_HOME, MAIN]

const NAMESPACE = {
  what: 'permission to create a user namespace',
  isMet: String(spawnSync('unshare', [...WITHOUT_HOME, '--eval', 'os.homedir()']).stderr).includes(
    'uv_os_homedir',
  ),
}

describe('a user who has neither HOME nor an entry in /etc/passwd', needs(NAMESPACE), () => {
  it('can run a node, and use it from the shell', async (t) => {
    const [port] = await reservePorts(1)
    const address = `127.0.0.1:${port}`
    const flags = ['--data', temporaryDirectory(), '--listen', address, '--peer-listen', '127.0.0.1:0']
    const node = spawn('unshare', [...BALSA, 'serve', ...flags], { stdio: 'ignore' })
    t.after(() => node.kill('SIGKILL'))
    const isReady = () =>
      fetch(`http://${address}/readyz`).then(
        ({ ok }) => ok,
        () => false,
      )
    await until('the node', async () => node.exitCode !== null || isReady())
    assert.equal(node.exitCode, null)

    const program = `
      process.stdin.isTTY = process.stdout.isTTY = true
      process.argv = ['node', ${JSON.stringify(MAIN)}, 'shell', '--endpoints', '${address}']
      import(process.argv[1])`
    const input = 'put a b\nexit\n'
    assert.match(await run('unshare', [...WITHOUT_HOME, '--eval', program], { input }), /balsa> [^]*OK/)
  })

  it('is told to replace ~ with an absolute path', async () => {
    const refused = run('unshare', [...BALSA, 'certs', 'init', '--dir=~/certs'], {
      cwd: temporaryDirectory(),
    })
    await assert.rejects(refused, /exit code 2\n.*only a shell expands\. Use an absolute path/)
  })

  it('can reach an archive in S3 with a profile', async (t) => {
    const signatures: string[] = []
    const store = createServer(({ headers }, response) => {
      signatures.push(headers.authorization ?? '')
      response.writeHead(403).end()
    })
    t.after(() => store.close())
    await once(store.listen(0, '127.0.0.1'), 'listening')
    const file = join(temporaryDirectory(), 'credentials')
    writeFileSync(file, '[test]\naws_access_key_id = TESTKEY\naws_secret_access_key = secret\n')
    const env = {
      AWS_ENDPOINT_URL_S3: `http://127.0.0.1:${(store.address() as AddressInfo).port}`,
      AWS_SHARED_CREDENTIALS_FILE: file,
      AWS_PROFILE: 'test',
      AWS_ACCESS_KEY_ID: '',
      AWS_EC2_METADATA_DISABLED: 'true',
    }
    await assert.rejects(run('unshare', [...BALSA, 'archive', 'verify', 's3://bucket/path'], { env }), /403/)
    assert.match(signatures[0]!, /Credential=TESTKEY/)
  })
})
