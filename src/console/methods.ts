import { clusterMethods } from './cluster/methods.ts'
import { browsingMethods } from './keys/browsing.ts'
import { changingMethods } from './keys/changing.ts'
import type { ConsoleParts, Methods } from './method.ts'
import { raftMethods } from './raft/methods.ts'
import { sessionMethods } from './session.ts'

/** Returns all of the console's API methods. */
export function consoleMethods(parts: ConsoleParts): Methods {
  return {
    ...sessionMethods(parts),
    ...clusterMethods(parts),
    ...browsingMethods(parts),
    ...changingMethods(parts),
    ...raftMethods(parts),
  }
}
