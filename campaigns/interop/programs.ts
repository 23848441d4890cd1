import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { connect } from 'node:net'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { reservePorts } from '../../test/support/ports.ts'
import { INSTALL_MS, isInstalled, run } from '../../test/support/programs.ts'
import { until } from '../../test/support/until.ts'

/** The peers to install, with their pinned versions. */
const PEERS = fileURLToPath(new URL('peers', import.meta.url))

/** Builds gRPC's Go interop client and server, and h2spec, as `client`, `server` and `h2spec` in `dir`. */
export async function installGoPrograms(dir: string): Promise<void> {
  const env = { GOBIN: dir, GOFLAGS: '-buildvcs=false' }
  await run('go', ['install', 'tool'], { cwd: PEERS, env, timeoutMs: INSTALL_MS })
}

/**
 * Installs grpcio into a new virtual environment in `dir`. Returns its Python, or undefined if none can be created.
 */
export async function installGrpcio(dir: string): Promise<string | undefined> {
  if (!(await isInstalled('python3', '-m', 'venv', dir))) return undefined
  const python = join(dir, 'bin/python')
  const pip = ['-m', 'pip', 'install', '--disable-pip-version-check', '--only-binary', ':all:']
  await run(python, [...pip, '-r', join(PEERS, 'requirements.txt')], { timeoutMs: INSTALL_MS })
  return python
}

/** The grpcio client. */
export const pythonClient: string = join(PEERS, 'client.py')

/** Starts gRPC's Go server and calls `use` with its address. */
export async function withGoServer(program: string, use: (address: string) => Promise<void>): Promise<void> {
  const [port] = await reservePorts(1)
  const server = spawn(program, ['-port', String(port)], { stdio: 'ignore' })
  const ended = once(server, 'exit')
  try {
    await until(`${program} to listen`, () => {
      if (server.exitCode !== null) throw new Error(`${program} exited with ${server.exitCode}`)
      return accepts(port!)
    })
    await use(`127.0.0.1:${port}`)
  } finally {
    server.kill()
    await ended
  }
}

function accepts(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(port, '127.0.0.1')
    socket.once('error', () => resolve(false))
    socket.once('connect', () => {
      socket.destroy()
      resolve(true)
    })
  })
}
