import type { LeaderHint } from '../../common/errors.ts'
import type { Target } from './search.ts'
import type { Topology } from './topology.ts'

/**
 * Returns the targets of a round in search of the leader.
 *
 * @param suspect the target of a stream that has gone quiet
 */
export function roundOf(topology: Topology, random: number, suspect: Target | undefined): Target[] {
  const targets = topology
    .ranked(random)
    .filter((endpoint) => endpoint !== suspect?.endpoint || topology.mayBeBalancer(endpoint))
    .flatMap((endpoint) => repeated(topology, { endpoint }))
  // The node that forwards may be at fault, and then any other one will do.
  return suspect?.forward && topology.get(suspect.endpoint).isBalancer ? [suspect, ...targets] : targets
}

/**
 * Returns the routes to a leader, to be tried before and after the rest of the round: the addresses at which it has
 * responded or may respond, its advertised address, and forwarding through `from`, the address that has named it.
 */
export function routesTo(
  topology: Topology,
  leader: LeaderHint,
  from: string,
): { first: Target[]; last: Target[] } {
  const known = topology.addresses.filter((address) => topology.get(address).hello?.nodeId === leader.id)
  const likely = known.length > 0 ? known : topology.configured.filter((each) => topology.isUnexplored(each))
  const direct = [...new Set([...likely, leader.clientAddress || []].flat())].map((endpoint) => ({
    endpoint,
  }))
  const { isBalancer, state } = topology.get(from)
  // A stale node would hold the responses to writes. The next round starts at a better one.
  const isPassedOver = state === 'stale' && !isBalancer && topology.hasGoodAddress
  const forwarded = isPassedOver ? [] : repeated(topology, { endpoint: from, forward: true })
  // A silent leader may be unreachable only from here. The rest of a load balancer's round would reach it by chance.
  const isRestFutile = isBalancer || known.some((address) => topology.get(address).state === 'silent')
  return isRestFutile ? { first: [...direct, ...forwarded], last: [] } : { first: direct, last: forwarded }
}

/** Returns the addresses at which a leader may be reached without forwarding. */
export function shortcutsTo(topology: Topology, leader: LeaderHint): string[] {
  return topology.addresses.filter((address) => {
    const { hello, origin } = topology.get(address)
    return hello ? hello.nodeId === leader.id : origin === 'configured' || address === leader.clientAddress
  })
}

function repeated(topology: Topology, target: Target): Target[] {
  return Array<Target>(topology.attemptsPerRound(target.endpoint)).fill(target)
}
