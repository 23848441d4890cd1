import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import {
  simpleChange,
  configurationOf,
  enterJoint,
  isJoint,
  leaveJoint,
  Refusal,
  type Configuration,
  type MemberChange,
} from '../../src/raft/configuration.ts'
import { progressOfMembers, Progress } from '../../src/raft/progress.ts'
import type { NodeId } from '../../src/raft/types.ts'
import { needs } from '../support/needs.ts'
import { type RecordedCase, recordedCases } from './support/recorded-cases.ts'

const LIMITS = { maxInFlightBytes: 1, maxInFlightEntries: 1 }

interface Case {
  readonly command: string
  readonly changes: readonly MemberChange[]
  readonly expected: string
}

function parse({ input, output: expected }: RecordedCase): Case {
  const [command = '', ...lines] = input.split('\n')
  const words = lines.join(' ').split(' ').filter(Boolean)
  // In these cases, node 0 means no node.
  return { command, changes: words.filter((word) => !word.endsWith('0')).map(changeOf), expected }
}

function changeOf(word: string): MemberChange {
  const types = { v: 'voter', l: 'learner', r: 'remove', u: 'update' } as const
  const type = types[word[0] as keyof typeof types]
  assert.ok(type !== undefined, word)
  return { type, id: word.slice(1) }
}

function next(configuration: Configuration, { command, changes }: Case): Configuration | Refusal {
  const [verb] = command.split(' ')
  if (verb === 'simple') return simpleChange(configuration, changes)
  if (verb === 'enter-joint') return enterJoint(configuration, changes, command.endsWith('autoleave=true'))
  assert.equal(verb, 'leave-joint')
  return leaveJoint(configuration)
}

/** In the format of the cases: the configuration, then one line per member. */
function describeAll(configuration: Configuration, progress: ReadonlyMap<NodeId, Progress>): string {
  const { voters, outgoing, learners, learnersNext, autoLeave } = configuration
  const sorted = (ids: Iterable<NodeId>): NodeId[] => [...ids].sort((a, b) => Number(a) - Number(b))
  const list = (name: string, ids: readonly NodeId[]): string[] =>
    ids.length === 0 ? [] : [`${name}(${sorted(ids).join(' ')})`]
  const head = [
    [...list('voters=', voters), ...list('', outgoing)].join('&&'),
    ...[...list('learners=', learners), ...list('learners_next=', learnersNext)],
    ...(autoLeave ? ['autoleave'] : []),
  ].join(' ')
  const members = sorted(progress.keys()).map((id) => {
    const { state, matchIndex, nextIndex } = progress.get(id)!
    const learner = learners.includes(id) ? ' learner' : ''
    return `${id}: State${state === 'probe' ? 'Probe' : state} match=${matchIndex} next=${nextIndex}${learner}`
  })
  return [head, ...members].join('\n')
}

const { data, files } = recordedCases('raft-confchange')

describe('configuration changes, in third-party test cases', needs(data), () => {
  for (const [file, recorded] of files) {
    const cases = recorded.map(parse)
    it(`${file}: ${cases.length} cases`, () => {
      assert.ok(cases.length > 0)
      let configuration = configurationOf([])
      let progress: ReadonlyMap<NodeId, Progress> = new Map()
      for (const [lastIndex, given] of cases.entries()) {
        const result = next(configuration, given)
        if (result instanceof Refusal) {
          assert.ok(!given.expected.startsWith('voters='), `${given.command} is refused: ${result.reason}`)
          continue
        }
        const begin = (): Progress => new Progress(Math.max(1, lastIndex), LIMITS)
        progress = progressOfMembers(result, progress, begin)
        configuration = result
        assert.equal(describeAll(configuration, progress), given.expected, given.command)
        assert.equal(isJoint(configuration), given.expected.includes('&&'))
      }
    })
  }
})
