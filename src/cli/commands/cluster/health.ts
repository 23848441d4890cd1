import type { Command } from 'commander'
import { checkHealth, HealthService, type HealthState } from '../../../client/admin/health.ts'
import type { TlsOptions } from '../../../client/access/credentials.ts'
import { ResourceExhaustedError } from '../../../common/errors.ts'
import { accessAdvice } from '../../output/access-advice.ts'
import { type Invocation, writeResult, writeLines } from '../../context.ts'
import { ExitCode } from '../../failure.ts'
import { globalOptions } from '../../global-options.ts'

interface NodeHealth {
  readonly endpoint: string
  readonly state: HealthState | 'UNREACHABLE'
  readonly failure?: Error
}

/** `balsa health`: for probes and scripts. Exits with 0 if every node in `--endpoints` is serving, otherwise with 3. */
export function addHealth(program: Command, invocation: Invocation): void {
  const command = program
    .command('health')
    .description('check whether the nodes in --endpoints are serving; exits with 3 if any is not')
    .option('--live', 'check only the process and its disk, not whether there is a leader')
  command.action(async ({ live }: { live?: true }) => {
    const { endpoints, json, timeoutMs, tls } = globalOptions(command, invocation.context.env)
    const service = live ? HealthService.Node : HealthService.Kv
    const results = await Promise.all(
      endpoints.map((endpoint) => checkNode(endpoint, service, timeoutMs, tls)),
    )
    const nodes = results.map(({ endpoint, state, failure }) => ({ endpoint, state, why: failure?.message }))
    const lines = nodes.map(({ endpoint, state, why }) =>
      why === undefined ? `${endpoint} ${state}` : `${endpoint} ${state} (${why})`,
    )
    await writeResult(invocation.context, json, { service, nodes }, ...lines)
    const advice = results.map(({ failure }) => accessAdvice(failure)).find(Boolean)
    if (advice !== undefined && !json) await writeLines(invocation.context.stderr, advice)
    const serving = results.every(({ state }) => state === 'SERVING')
    invocation.exitCode = serving ? ExitCode.Ok : ExitCode.Unavailable
  })
}

async function checkNode(
  endpoint: string,
  service: string,
  timeoutMs: number,
  tls: TlsOptions | undefined,
): Promise<NodeHealth> {
  try {
    return { endpoint, state: await checkHealth(endpoint, service, timeoutMs, tls) }
  } catch (error) {
    // The local process has run out of a resource, which says nothing about the node's health.
    if (error instanceof ResourceExhaustedError) throw error
    return { endpoint, state: 'UNREACHABLE', failure: error as Error }
  }
}
