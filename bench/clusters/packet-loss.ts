import { execFile, spawnSync } from 'node:child_process'
import { readlinkSync } from 'node:fs'
import { promisify } from 'node:util'

/** Names the network namespace that was created for this process. */
const NAMESPACE_VARIABLE = 'BENCH_NETWORK_NAMESPACE'

/**
 * Makes the kernel drop a fraction of the packets to and from these ports, until the result is disposed of.
 * @throws Error outside {@link rerunInOwnNetwork}, where it would change the machine's firewall
 */
export async function dropPackets(ports: readonly number[], rate: number): Promise<AsyncDisposable> {
  if (!hasOwnNetwork()) throw new Error('packet loss needs its own network: call rerunInOwnNetwork() first')
  const iptables = async (action: string): Promise<void> => {
    await promisify(execFile)('iptables', ['--wait', action, ...ruleOf(ports, rate)])
  }
  await iptables('--append')
  return { [Symbol.asyncDispose]: () => iptables('--delete') }
}

export function hasOwnNetwork(): boolean {
  const expected = process.env[NAMESPACE_VARIABLE]
  return expected !== undefined && expected === readlinkSync('/proc/self/ns/net')
}

export function canDropPackets(): boolean {
  return runInNewNetwork(['iptables', '--append', ...ruleOf([1], 0.5)]) === 0
}

/** Runs this program again in a network namespace that has only loopback, and returns its exit code. */
export function rerunInOwnNetwork(): number {
  return runInNewNetwork([process.execPath, ...process.execArgv, ...process.argv.slice(1)])
}

function runInNewNetwork(command: readonly string[]): number {
  const script = `export PATH="$PATH:/usr/sbin" ${NAMESPACE_VARIABLE}="$(readlink /proc/self/ns/net)"
    ip link set lo up && exec "$@"`
  const args = ['--map-root-user', '--net', 'sh', '-c', script, 'sh', ...command]
  return spawnSync('unshare', args, { stdio: 'inherit' }).status ?? 1
}

/** A drop in the OUTPUT chain would be reported to the sender. */
function ruleOf(ports: readonly number[], rate: number): string[] {
  return [
    ...['INPUT', '--protocol', 'tcp', '--match', 'multiport', '--ports', ports.join()],
    ...['--match', 'statistic', '--mode', 'random', '--probability', String(rate), '--jump', 'DROP'],
  ]
}
