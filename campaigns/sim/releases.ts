import { Level, NEWEST_LEVEL } from '../../src/kv/feature-level.ts'
import { FEATURES, WALL_CLOCK_FEATURE } from '../../src/transport/hello.ts'
import type { Rng } from './engine/rng.ts'

/** A release as its peers see it. Simulated nodes run this source, limited to the release's level and features. */
export interface Release {
  readonly name: string
  /** The highest feature level that it supports. */
  readonly level: number
  /** The peer features that it advertises. */
  readonly features: readonly string[]
}

export const CURRENT_RELEASE: Release = { name: 'current', level: NEWEST_LEVEL, features: FEATURES }

/** 0.6.0, the last release that peers can tell from this one. */
export const PREVIOUS_RELEASE: Release = {
  name: 'previous',
  level: Level.Segments,
  features: FEATURES.filter((feature) => feature !== WALL_CLOCK_FEATURE),
}

const STREAM_FEATURES = ['transfer', 'read-index', 'forward', 'lifecycle']

/** Their data still opens, and a cluster may still hold their levels. The first two have no version number. */
export const EARLIER_RELEASES = Object.freeze({
  'level-3': { name: 'level-3', level: Level.Rights, features: ['transfer'] },
  'level-6': { name: 'level-6', level: Level.EtcdRules, features: ['transfer'] },
  '0.3.0': { name: '0.3.0', level: Level.Issuers, features: STREAM_FEATURES },
  '0.5.0': {
    name: '0.5.0',
    level: Level.Times,
    features: [...STREAM_FEATURES, 'ping', 'write-tag', 'read-pipeline'],
  },
} satisfies Record<string, Release>)

export const OLD_RELEASES = Object.freeze({ previous: PREVIOUS_RELEASE, ...EARLIER_RELEASES })

export type OldReleaseName = keyof typeof OLD_RELEASES

/** The share of the runs with old nodes that make the upgrade that users make. */
const PREVIOUS_SHARE = 0.8

/** Picks the release from which a run is upgraded, among those that support `minLevel`. */
export function drawOldRelease(rng: Rng, minLevel: number): Release {
  if (rng.chance(PREVIOUS_SHARE)) return PREVIOUS_RELEASE
  return rng.pick(Object.values(EARLIER_RELEASES).filter(({ level }) => level >= minLevel))
}
