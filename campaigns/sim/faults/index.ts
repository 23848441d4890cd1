import type { World } from '../world.ts'
import { DISK_FAULTS } from './disk.ts'
import type { Fault } from './fault.ts'
import { MEMBER_FAULTS } from './members.ts'
import { NETWORK_FAULTS } from './network.ts'
import { NODE_FAULTS } from './node.ts'
import { PARTITIONS, STRANDED_READER } from './partitions.ts'
import { SESSION_FAULTS } from './session.ts'

/** Machine and network faults, which apply to any cluster. */
export const MACHINE_FAULTS: readonly Fault[] = Object.freeze([
  ...PARTITIONS,
  ...NETWORK_FAULTS,
  ...NODE_FAULTS,
  ...DISK_FAULTS,
])

/** All faults. Changing the order changes the run that each seed produces. */
export const FAULTS: readonly Fault<World>[] = Object.freeze([
  ...MACHINE_FAULTS,
  ...SESSION_FAULTS,
  ...MEMBER_FAULTS,
  STRANDED_READER,
])
