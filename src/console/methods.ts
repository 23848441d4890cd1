import { clientMethods } from './clients/methods.ts'
import { clusterMethods } from './cluster/methods.ts'
import { jobMethods } from './jobs/methods.ts'
import { keyChangeMethods } from './keys/change-methods.ts'
import { keyReadMethods } from './keys/read-methods.ts'
import { keyWriteMethods } from './keys/write-methods.ts'
import { lockMethods } from './locks/methods.ts'
import type { ConsoleDeps, Methods } from './method.ts'
import { raftMethods } from './raft/methods.ts'
import { sessionMethods } from './session.ts'
import type { CallClass } from '../requests/admission.ts'
import type { Api } from './api.ts'

export const CLASSES: Readonly<Record<keyof Api, CallClass>> = Object.freeze({
  session: 'control',
  login: 'read',
  logout: 'control',
  cluster: 'read',
  transferLeader: 'control',
  raft: 'read',
  controlNode: 'control',
  listKeys: 'read',
  searchKeys: 'read',
  measureKeys: 'read',
  previewKeys: 'read',
  changePeriod: 'read',
  changedKeys: 'read',
  readKey: 'read',
  keyHistory: 'read',
  keyChange: 'read',
  leaseTimes: 'read',
  saveKey: 'write',
  deleteKey: 'write',
  countTree: 'read',
  deleteTree: 'write',
  copyTree: 'write',
  clients: 'control',
  killClient: 'control',
  locks: 'read',
  jobs: 'read',
  checkJobs: 'probe',
})

/** Returns all of the console's API methods. */
export function consoleMethods(deps: ConsoleDeps): Methods {
  return {
    ...sessionMethods(deps),
    ...clusterMethods(deps),
    ...keyReadMethods(deps),
    ...keyChangeMethods(deps),
    ...keyWriteMethods(deps),
    ...clientMethods(deps),
    ...lockMethods(deps),
    ...jobMethods(deps),
    ...raftMethods(deps),
  }
}
