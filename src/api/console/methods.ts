import { clientMethods } from './clients/methods.ts'
import { clusterMethods } from './cluster/methods.ts'
import { keyReadMethods } from './keys/read-methods.ts'
import { keyWriteMethods } from './keys/write-methods.ts'
import { lockMethods } from './locks/methods.ts'
import type { ConsoleDeps, Methods } from './method.ts'
import { raftMethods } from './raft/methods.ts'
import { sessionMethods } from './session.ts'

/** Returns all of the console's API methods. */
export function consoleMethods(deps: ConsoleDeps): Methods {
  return {
    ...sessionMethods(deps),
    ...clusterMethods(deps),
    ...keyReadMethods(deps),
    ...keyWriteMethods(deps),
    ...clientMethods(deps),
    ...lockMethods(deps),
    ...raftMethods(deps),
  }
}
