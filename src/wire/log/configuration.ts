import {
  membersOf,
  type Configuration,
  type ConfigurationCodec,
  type Contact,
  type IndexedConfiguration,
} from '../../raft/configuration.ts'
import { EntryKind, type LogEntry, type NodeId } from '../../raft/types.ts'
import { bool, converted, list, message, string, uint } from '../encoding/codec.ts'

/** The configuration of an entry; undefined if the entry is of another kind. Throws a WireError if its data is invalid. */
export function configurationIn(entry: LogEntry): IndexedConfiguration | undefined {
  if (entry.kind !== EntryKind.Configuration) return undefined
  return { index: entry.index, configuration: configurationCodec.decode(entry.data) }
}

interface Member extends Contact {
  readonly id: NodeId
  readonly voter: boolean
  readonly outgoing: boolean
  readonly learner: boolean
}

const member = message<Member>({
  id: [1, string],
  incarnation: [2, uint],
  peerAddress: [3, string],
  clientAddress: [4, string],
  voter: [5, bool],
  outgoing: [6, bool],
  learner: [7, bool],
})

interface Members {
  readonly members: readonly Member[]
  readonly autoLeave: boolean
}

/** The data of a configuration entry: message Configuration of raft.proto. */
export const configurationCodec: ConfigurationCodec = converted<Members, Configuration>(
  message<Members>({ members: [1, list(member, 'members')], autoLeave: [2, bool] }),
  toMembers,
  fromMembers,
)

const NO_CONTACT: Contact = Object.freeze({ incarnation: 0, peerAddress: '', clientAddress: '' })

function toMembers(configuration: Configuration): Members {
  const { voters, outgoing, learners, learnersNext, autoLeave, contacts } = configuration
  const members = membersOf(configuration).map((id) => ({
    ...(contacts.get(id) ?? NO_CONTACT),
    id,
    voter: voters.includes(id),
    outgoing: outgoing.includes(id),
    learner: learners.includes(id) || learnersNext.includes(id),
  }))
  return { members, autoLeave }
}

function fromMembers({ members, autoLeave }: Members): Configuration {
  const idsOf = (predicate: (member: Member) => boolean): NodeId[] =>
    members.filter(predicate).map(({ id }) => id)
  return {
    voters: idsOf(({ voter }) => voter),
    outgoing: idsOf(({ outgoing }) => outgoing),
    learners: idsOf(({ learner, outgoing }) => learner && !outgoing),
    learnersNext: idsOf(({ learner, outgoing }) => learner && outgoing),
    autoLeave,
    contacts: new Map(members.filter(isKnown).map((each) => [each.id, contactOf(each)])),
  }
}

function isKnown({ incarnation, peerAddress, clientAddress }: Contact): boolean {
  return incarnation !== 0 || peerAddress !== '' || clientAddress !== ''
}

function contactOf({ incarnation, peerAddress, clientAddress }: Contact): Contact {
  return { incarnation, peerAddress, clientAddress }
}
