import { InvalidArgumentError } from '../../common/errors.ts'
import {
  MEMBER_ACTIONS,
  type MemberAction,
  type MembersRequest,
  type MemberStatus,
} from '../../wire/admin/members.ts'
import { type CallOptions, checkArray, checkOptions } from '../calls/arguments.ts'

/** A cluster member, as seen by the leader. */
export type Member = MemberStatus

/**
 * A change to one member:
 *
 * - `learner`: adds a non-voting member that receives all data, or demotes a voter.
 * - `voter`: promotes a learner to a voter.
 * - `remove`: removes a member.
 * - `update`: changes a member's addresses.
 * - `replace`: for a node that has lost its disk. Its new data directory replaces the old one, as a learner.
 */
export interface MemberChange {
  readonly action: MemberAction
  readonly id: string
  /** The member's addresses (`host:port`). Default: unchanged. A new member requires a `peerAddress`. */
  readonly peerAddress?: string | undefined
  /** Applies until the node connects. For a connected node, anything but its `--advertise` is refused. */
  readonly clientAddress?: string | undefined
}

export interface ChangeOptions extends CallOptions {
  /** Skip the safety checks. */
  readonly force?: boolean | undefined
}

const CHANGE_FIELDS = new Set<string>([
  'action',
  'id',
  'peerAddress',
  'clientAddress',
] satisfies (keyof MemberChange)[])

function checkChange(change: MemberChange): void {
  const { action, id, peerAddress = '', clientAddress = '' } = Object(change) as MemberChange
  if (!MEMBER_ACTIONS.includes(action))
    throw new InvalidArgumentError(`\`action\` must be one of ${MEMBER_ACTIONS.join(', ')}`)
  for (const [name, value] of Object.entries({ id, peerAddress, clientAddress }))
    if (typeof value !== 'string') throw new InvalidArgumentError(`\`${name}\` must be a string`)
  // Other fields are tolerated, so that a `Member` can be spread into a change. Here, one must be a misspelled address.
  if (action === 'update' && peerAddress === '' && clientAddress === '') checkOptions(change, CHANGE_FIELDS)
}

/** Throws InvalidArgumentError. */
export function changeRequest(changes: readonly MemberChange[], force: boolean): MembersRequest {
  for (const change of checkArray('changes', changes)) checkChange(change)
  // The text 'false', as from an environment variable, would override the safety checks.
  if (force && typeof force !== 'boolean') throw new InvalidArgumentError('`force` must be true or false')
  const wireChanges = changes.map(({ action, id, peerAddress = '', clientAddress = '' }) => ({
    action,
    id,
    peerAddress,
    clientAddress,
    incarnation: 0,
    featureLevel: 0,
  }))
  return { changes: wireChanges, force }
}
