import type { JSX } from 'preact'
import type { Election, ShownNode } from '../../raft/types.ts'
import { messageOf, ROLE_NAMES, roleOf } from './labels.ts'

/** The nodes and the arrows between them at one point in time. */
export interface Scene {
  readonly figures: readonly {
    readonly id: string
    readonly role: string
    readonly term: number | undefined
  }[]
  readonly arrows: readonly Arrow[]
}

interface Arrow {
  readonly from: string
  readonly to: string
  readonly kind: 'append' | 'vote' | 'message'
  readonly label: string
  /** A dot travels along the arrow whenever this changes. */
  readonly pulse?: number
}

/** The current state of the cluster. A dot travels to a follower when its matchIndex advances. */
export function liveScene(nodes: readonly ShownNode[]): Scene {
  const arrows: Arrow[] = []
  for (const { id: from, contact, state } of nodes) {
    if (contact !== 'up' || state === undefined) continue
    if (state.votedFor !== undefined)
      arrows.push({ from, to: state.votedFor, kind: 'vote', label: 'votedFor' })
    for (const { id: to, matchIndex } of state.followers)
      if (nodes.some((node) => node.id === to && node.contact !== 'down'))
        arrows.push({ from, to, kind: 'append', label: 'AppendEntries', pulse: matchIndex })
  }
  return {
    figures: nodes.map((node) => ({ id: node.id, role: roleOf(node), term: node.state?.currentTerm })),
    arrows,
  }
}

/** The cluster after one step of an election. A node's role and term appear only once the events reveal them. */
export function replayScene(ids: readonly string[], { term, events }: Election, step: number): Scene {
  const figures = new Map(ids.map((id) => [id, { id, role: '', term: undefined as number | undefined }]))
  const arrows: Arrow[] = []
  events.slice(0, step + 1).forEach((event, index) => {
    const { type, node: from, other: to = '', granted } = event
    const figure = figures.get(from)!
    const isVote = type === 'voteReply' && granted === true
    if (type in ROLE_NAMES) figure.role = ROLE_NAMES[type as keyof typeof ROLE_NAMES]
    else if (type === 'timeoutNow') figure.role = 'leader'
    else if (isVote || figure.role === '') figure.role = 'follower'
    if (type === 'leaderLost') figures.get(to)!.role = 'down'
    if (type === 'leaderLost' || type === 'preCandidate' || type === 'timeoutNow') figure.term = term - 1
    else if (isVote || type in ROLE_NAMES) figure.term = term
    const label = messageOf(event)
    if (label !== undefined && (isVote || index === step))
      arrows.push({ from, to, label, kind: isVote ? 'vote' : 'message', pulse: index })
  })
  return { figures: [...figures.values()], arrows }
}

const [WIDTH, HEIGHT, RADIUS] = [440, 310, 42]
/** How far arrows curve to their left, so that arrows in both directions fit between two nodes. */
const BEND = 30

type Point = readonly [x: number, y: number]

/** Draws the nodes in a circle. */
export function Ring({ scene: { figures, arrows }, label }: { scene: Scene; label: string }): JSX.Element {
  const positions = new Map(figures.map(({ id }, index) => [id, positionOf(index, figures.length)]))
  return (
    <svg class="raft-ring" viewBox={`0 0 ${WIDTH} ${HEIGHT}`} role="img" aria-label={label}>
      {arrows.map((arrow) => {
        const [from, to] = [positions.get(arrow.from), positions.get(arrow.to)]
        const key = `${arrow.from} ${arrow.to} ${arrow.kind}`
        return (
          from &&
          to &&
          from !== to && (
            <Curve
              key={key}
              {...{ arrow, from, to }}
              named={figures.length <= 3 || arrow.kind === 'message'}
            />
          )
        )
      })}
      {figures.map(({ id, role, term }) => (
        <g
          key={id}
          class="raft-figure"
          data-role={role}
          transform={`translate(${positions.get(id)!.join()})`}
        >
          <title>{id}</title>
          <circle r={RADIUS} />
          <text class="raft-name" y={-9}>
            {id.length > 8 ? `…${id.slice(-7)}` : id}
          </text>
          <text y={8}>{role}</text>
          <text y={22}>{term !== undefined && `term ${term}`}</text>
        </g>
      ))}
    </svg>
  )
}

function Curve({
  arrow,
  from,
  to,
  named,
}: {
  arrow: Arrow
  from: Point
  to: Point
  named: boolean
}): JSX.Element {
  const angle = angleOf(from, to)
  const middle: Point = [(from[0] + to[0]) / 2, (from[1] + to[1]) / 2]
  const control = translate(middle, angle - 90, BEND)
  const edge = (center: Point): string => translate(center, angleOf(center, control), RADIUS + 5).join()
  const path = `M${edge(from)} Q${control.join()} ${edge(to)}`
  const upright = Math.abs(angle) > 90 ? angle + 180 : angle
  return (
    <g class="raft-arrow" data-kind={arrow.kind}>
      <path d={path} />
      <polygon points="1,0 -8,-4 -8,4" transform={`translate(${edge(to)}) rotate(${angleOf(control, to)})`} />
      {arrow.pulse !== undefined && <path key={arrow.pulse} class="raft-pulse" d={path} pathLength={100} />}
      {named && (
        <text y={4} transform={`translate(${control.join()}) rotate(${upright})`}>
          {arrow.label}
        </text>
      )}
    </g>
  )
}

function positionOf(index: number, count: number): Point {
  if (count < 3) return [WIDTH / 2 + (index - (count - 1) / 2) * 260, HEIGHT / 2]
  const angle = (2 * Math.PI * index) / count
  // With an odd count, no node is at the very bottom, so the circle is stretched to fill the height.
  const depth = count % 2 === 0 ? 2 : 1 + Math.cos(Math.PI / count)
  const margin = RADIUS + 6
  return [WIDTH / 2 + 165 * Math.sin(angle), margin + ((1 - Math.cos(angle)) / depth) * (HEIGHT - 2 * margin)]
}

function angleOf(from: Point, to: Point): number {
  return (Math.atan2(to[1] - from[1], to[0] - from[0]) * 180) / Math.PI
}

function translate([x, y]: Point, degrees: number, distance: number): Point {
  const angle = (degrees * Math.PI) / 180
  return [x + distance * Math.cos(angle), y + distance * Math.sin(angle)]
}
