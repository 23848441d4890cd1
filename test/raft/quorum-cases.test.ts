import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { configurationOf } from '../../src/raft/configuration.ts'
import { countVotes, Quorum, reachedByMajority } from '../../src/raft/voting/quorum.ts'
import type { NodeId } from '../../src/raft/types.ts'
import { needs } from '../support/needs.ts'
import { type RecordedCase, recordedCases } from './support/recorded-cases.ts'

interface Case {
  readonly name: string
  readonly command: string
  readonly voters: NodeId[]
  /** Undefined for a simple majority. */
  readonly outgoing: NodeId[] | undefined
  /** Each voter's index or vote, in the order in which the voters are listed. `_` means none. */
  readonly values: ReadonlyMap<NodeId, string>
  readonly expected: string
}

function parse({ input: name, output }: RecordedCase): Case {
  const args = new Map([...name.matchAll(/(\w+)=(?:\(([^)]*)\)|(\w+))/g)].map((m) => [m[1]!, m[2] ?? '']))
  const list = (arg: string): string[] =>
    (args.get(arg) ?? '').split(',').flatMap((item) => item.trim() || [])
  const voters = list('cfg')
  const outgoing = args.has('cfgj') ? list('cfgj') : undefined
  const members = [...new Set([...voters, ...(outgoing ?? [])])]
  const given = [...list('idx'), ...list('votes')]
  assert.ok(given.length === 0 || given.length === members.length, `${name}: a value for each voter`)
  return {
    name,
    command: name.split(' ')[0]!,
    voters,
    outgoing,
    values: new Map(members.map((id, i) => [id, given[i] ?? '_'])),
    expected: output.trim().split('\n').at(-1)!,
  }
}

function committed({ voters, outgoing, values }: Case): string {
  const reached = (id: NodeId): number | undefined =>
    values.get(id) === '_' ? undefined : Number(values.get(id))
  const index =
    outgoing === undefined
      ? reachedByMajority(voters, reached)
      : new Quorum({ ...configurationOf(voters), outgoing }).reached(reached)
  return index === Infinity ? '∞' : String(index)
}

function vote({ voters, outgoing, values }: Case): string {
  const cast = [...values].filter(([, value]) => value !== '_')
  const votes = new Map(cast.map(([id, value]) => [id, value === 'y']))
  const result =
    outgoing === undefined
      ? countVotes(voters, votes)
      : new Quorum({ ...configurationOf(voters), outgoing }).vote(votes)
  return { won: 'VoteWon', lost: 'VoteLost', pending: 'VotePending' }[result]
}

const { data, files } = recordedCases('raft-quorum')

describe('quorum arithmetic, in third-party test cases', needs(data), () => {
  for (const [file, recorded] of files) {
    const cases = recorded.map(parse)
    it(`${file}: ${cases.length} cases`, () => {
      assert.ok(cases.length > 10)
      for (const given of cases) {
        assert.ok(given.command === 'committed' || given.command === 'vote', given.command)
        const result = given.command === 'vote' ? vote(given) : committed(given)
        assert.equal(result, given.expected.replace(/^<.*>/, ''), given.name)
      }
    })
  }
})
