import type { MethodDefinition } from '@grpc/grpc-js'
import { loadSync, type PackageDefinition } from '@grpc/proto-loader'
import { fileURLToPath } from 'node:url'
import type { BackupResponse, StateDigestsResponse, StatusResponse } from './admin/cluster.ts'

/** The package's `protos` directory. It is two levels up from both src and dist. */
export const PROTOS = fileURLToPath(new URL('../../protos', import.meta.url))

const FILES = Object.freeze(['balsa/v1/kv.proto', 'balsa/v1/cluster.proto', 'balsa/v1/raft.proto'])

let loaded: PackageDefinition | undefined

/**
 * The services of the .proto files, for grpc-js. Loaded synchronously on the first call. Field names are camelCase,
 * missing fields have their defaults, and bytes are Buffers.
 *
 * Only for infrequent calls, on nodes and in commands. Frequent calls have faster codecs in this directory. So do the
 * client library's calls, which lets it be bundled without any files.
 */
export function loadProtos(): PackageDefinition {
  loaded ??= loadSync([...FILES], {
    includeDirs: [PROTOS],
    keepCase: false,
    longs: Number,
    enums: String,
    bytes: Buffer,
    defaults: true,
    oneofs: true,
  })
  return loaded
}

/** A method whose request has no fields. */
type ParameterlessMethod<Response> = MethodDefinition<object, Response>

/** The methods of the Cluster service that are described by grpc-js. */
export interface ClusterMethods {
  readonly Status: ParameterlessMethod<StatusResponse>
  readonly Backup: ParameterlessMethod<BackupResponse>
  readonly StateDigests: ParameterlessMethod<StateDigestsResponse>
}

/** Returns those methods, with codecs from proto-loader. */
export function clusterMethods(): ClusterMethods {
  return loadProtos()['balsa.v1.Cluster'] as unknown as ClusterMethods
}
