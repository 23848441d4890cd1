/** `balsa/server`: runs a node inside your own process. */
export {
  resolveConfig,
  type ConfigFile,
  type ConfigSources,
  type NodeConfig,
  type ResolvedConfig,
} from '../config/config.ts'
export { startNode, type EmbeddedNode, type EmbeddedNodeOptions } from './embedded.ts'
export type { NodeOptions, RunningNode } from './node.ts'
export {
  BrokenInvariantError,
  ConfigurationError,
  DamagedDataError,
  DiskError,
  DiskFullError,
  NotReadyError,
} from '../common/errors.ts'
export { StopError, WrongDirectoryError } from '../common/errors.ts'
