// The command in the environment of a Node.js application.
import assert from 'node:assert/strict'
import { mkdtempSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { clusterFile } from '../../test/cli/support/local-cluster.ts'
import { until } from '../../test/support/until.ts'
import { Background, BARE, run, statusWhen, work } from './machine.ts'

const FOREIGN =
  '--require "./no such.js" --import tsx --loader=none --inspect-brk=127.0.0.1:0 --no-such-flag *'

const APPLICATION = {
  NODE_OPTIONS: `${FOREIGN} --max-old-space-size=1`,
  NODE_PATH: join(work, 'missing'),
  NODE_ICU_DATA: join(work, 'missing'),
  NODE_COMPILE_CACHE: join(work, 'compiled'),
  NODE_PRESERVE_SYMLINKS: '1',
  NODE_ENV: 'test',
}

export async function useNodeOptions(program: string): Promise<void> {
  const dir = mkdtempSync(join(work, 'options-'))
  const withHeap = (mib: number) => ({ ...BARE, NODE_OPTIONS: `${FOREIGN} --max-old-space-size=${mib}` })
  const start = ['cluster', 'start', '--nodes', '1', '--dir', dir, '--base-port', '0']
  {
    await using cluster = new Background([program, ...start], withHeap(3000))
    await until('the cluster', () => cluster.output.includes('is ready'), { evidence: () => cluster.output })
    const env = { ...BARE, ...APPLICATION, BALSA_ENDPOINTS: clusterFile(dir)[0]!.clientAddress }
    const balsa = (...args: string[]) => run([program, ...args], env)
    const { nodes } = await statusWhen(balsa, () => true)
    assert.match(readFileSync(`/proc/${nodes[0]!.pid}/cmdline`, 'utf8'), /--max-old-space-size=3000/)
    const inherited = await balsa('lock', 'job', '--', '/usr/bin/env')
    assert.deepEqual(
      inherited.match(/^\w*NODE_.*/gm)?.sort(),
      Object.entries(APPLICATION)
        .map((pair) => pair.join('='))
        .sort(),
    )
    assert.equal(await balsa('lock', 'job', '--', 'echo', '--node-options=-x'), '--node-options=-x\n')
  }
  const serve = ['sh', '-c', `exec ${clusterFile(dir)[0]!.restartCommand}`] as const
  for (const [mib, expected] of [
    [3000, `ignoring ${FOREIGN} in NODE_OPTIONS`],
    [40, 'raise the limit with NODE_OPTIONS'],
  ] as const) {
    await using node = new Background(serve, withHeap(mib))
    await until(expected, () => node.output.includes(expected), { evidence: () => node.output })
  }
}
