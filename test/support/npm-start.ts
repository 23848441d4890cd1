import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { fileURLToPath } from 'node:url'
import { clusterFile } from '../cli/support/local-cluster.ts'
import { temporaryDirectory } from './temporary-directory.ts'
import { until } from './until.ts'

const CLI = fileURLToPath(new URL('../../dist/cli/main.js', import.meta.url))

export interface StartedCluster extends AsyncDisposable {
  readonly dir: string
  /** Each node's client address, by node ID. */
  readonly addresses: ReadonlyMap<string, string>
}

/** Runs three nodes as `npm start` does, on free ports. Resolves once there is a leader. */
export async function npmStart(
  env: Readonly<Record<string, string>> = {},
  flags: readonly string[] = [],
): Promise<StartedCluster> {
  const dir = temporaryDirectory()
  const child = spawn(
    process.execPath,
    [CLI, 'cluster', 'start', '--dir', dir, '--base-port', '0', ...flags],
    {
      env: { ...process.env, ...env },
    },
  )
  const ended = once(child, 'exit')
  const stop = async (): Promise<void> => {
    child.kill('SIGINT')
    await ended
  }
  let said = ''
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk) => (said += String(chunk)))
  try {
    await until('the cluster', () => said.includes('is ready'), { evidence: () => `\n${said}` })
  } catch (error) {
    await stop()
    throw error
  }
  return {
    dir,
    addresses: new Map(clusterFile(dir).map(({ id, clientAddress }) => [id, clientAddress])),
    [Symbol.asyncDispose]: stop,
  }
}
