import type { Election, ElectionEvent, RaftOverview, Role, ShownNode } from '../../raft/types.ts'
import { formatElapsed } from '../../../common/format.ts'

export const ROLE_NAMES: Readonly<Record<Role, string>> = Object.freeze({
  follower: 'follower',
  preCandidate: 'pre-candidate',
  candidate: 'candidate',
  leader: 'leader',
})

/** A node's role, or why it is unknown. */
export function roleOf({ contact, state, voter }: ShownNode): string {
  if (contact === 'down') return 'down'
  if (contact === 'silent' || state === undefined) return 'no report'
  return !voter && state.role === 'follower' ? 'learner' : ROLE_NAMES[state.role]
}

/** Summarizes the state of the cluster in a sentence or two. */
export function summaryOf({ nodes, self }: RaftOverview): string {
  const voters = nodes.filter(({ voter }) => voter)
  const reachable = voters.filter(({ contact }) => contact !== 'down').length
  const majority = Math.floor(voters.length / 2) + 1
  const count = `${self} can reach ${reachable} of ${voters.length} voters; a majority is ${majority}.`
  if (reachable < majority)
    return `No majority: the cluster cannot elect a leader or commit entries. ${count}`
  const own = nodes.find(({ id }) => id === self)?.state
  return own?.leader === undefined
    ? `No known leader. ${count}`
    : `${own.leader} is the leader in term ${own.currentTerm}. ${count}`
}

/** The name of an event's message, or undefined if the event is not a message. */
export function messageOf({ type, granted }: ElectionEvent): string | undefined {
  if (type === 'preVote') return 'PreVote'
  if (type === 'vote') return 'RequestVote'
  if (type === 'timeoutNow') return 'TimeoutNow'
  if (type === 'preVoteReply') return granted ? 'yes' : 'no'
  if (type === 'voteReply') return granted ? 'voteGranted' : 'rejected'
  return undefined
}

/** True for a request with no known reply. */
export function isUnanswered({ type, node, other }: ElectionEvent, { events }: Election): boolean {
  if (type !== 'preVote' && type !== 'vote') return false
  return !events.some(
    (reply) => reply.type === `${type}Reply` && reply.node === other && reply.other === node,
  )
}

/** Describes one step of an election. */
export function describeEvent(event: ElectionEvent, election: Election): string {
  const { type, node, other, term, granted } = event
  const suffix = isUnanswered(event, election) ? ': no reply' : ''
  switch (type) {
    case 'leaderLost':
      return `${node} loses its connection to the leader, ${other}`
    case 'timeoutNow':
      return `${node} transfers leadership to ${other}`
    case 'preCandidate':
      return `${node} stops waiting for a leader`
    case 'preVote':
      return `${node} requests a pre-vote from ${other}${suffix}`
    case 'preVoteReply':
      return `${node} would ${granted ? '' : 'not '}vote for ${other}`
    case 'candidate':
      return `${node} starts term ${term} and votes for itself`
    case 'vote':
      return `${node} requests a vote from ${other}${suffix}`
    case 'voteReply':
      return granted ? `${node} votes for ${other}` : `${node} rejects the vote request from ${other}`
    case 'leader':
      return `${node} has a majority and becomes leader`
    case 'follower':
      return `${node} recognizes ${other} as leader`
  }
}

/** Describes who won an election, how quickly, and with whose votes. */
export function outcomeOf({ term, winner, events }: Election): string {
  if (winner === undefined) {
    const hasStarted = events.some(({ type }) => type === 'candidate' || type === 'vote')
    return hasStarted
      ? `Term ${term} has no winner.`
      : `Term ${term} has not started: no node has won a pre-vote.`
  }
  const votes = events.filter(
    ({ type, granted, other }) => type === 'voteReply' && granted && other === winner,
  )
  const voters = new Intl.ListFormat('en').format(['itself', ...votes.map(({ node }) => node)])
  const won = events.find(({ type }) => type === 'leader')
  const time = won === undefined ? '' : ` in ${formatElapsed(won.at - events[0]!.at, 1)}`
  return `${winner} won term ${term}${time}${votes.length > 0 ? `, with votes from ${voters}` : ''}.`
}
