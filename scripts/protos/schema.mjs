// Reads the .proto files with their comments, and selects the parts that users need.
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import protobuf from 'protobufjs'

const PROTOS = fileURLToPath(new URL('../../protos', import.meta.url))

/** Reserved, or only for nodes and Balsa's own tools. */
export const INTERNAL = [
  ...['Kv.Exchange', 'Cluster.StateDigests', 'Cluster.CheckJobs'],
  ...['GetRequest', 'GetManyRequest', 'RangeRequest'].map((name) => `${name}.read_context`),
  ...['GetResponse', 'GetManyResponse', 'RangeResponse', 'ReadResult'].map(
    (name) => `${name}.cluster_time_ms`,
  ),
  ...['ReadResult.leases', 'ReadResult.rights', 'ErrorDetail.diagnosis'],
  ...['RightsChange.tokens', 'TokenTable.revocations', 'MembersResponse.lineage'],
]

/** The fields that have another name in api/balsa.proto, because theirs is a keyword in Python. */
export const RENAMED = new Map([['from', 'start']])

/**
 * @typedef {object} Api
 * @property {protobuf.Service[]} services
 * @property {(protobuf.Type | protobuf.Enum)[]} types those that the services use, in the order of their first use
 */

/** Loads every file of the services on the client port. */
export function loadSchema() {
  const root = new protobuf.Root()
  root.resolvePath = (_origin, target) => join(PROTOS, target)
  const files = readdirSync(PROTOS, { recursive: true, encoding: 'utf8' }).filter(
    (file) => file.endsWith('.proto') && !file.endsWith('raft.proto'),
  )
  return root.loadSync(files.sort(), { keepCase: true, alternateCommentMode: true }).resolveAll()
}

/**
 * @param {readonly string[]} omitted services, methods and fields of balsa.v1
 * @returns {Api}
 */
export function apiWithout(omitted) {
  const scope = /** @type {protobuf.Namespace} */ (loadSchema().lookup('balsa.v1'))
  for (const path of omitted) {
    const [name = '', member] = path.split('.')
    const outer = /** @type {protobuf.Namespace | null} */ (scope.get(name))
    const object = member === undefined ? outer : outer?.get(member)
    if (!object?.parent) throw new Error(`${path} is not in the .proto files`)
    object.parent.remove(object)
  }
  const services = scope.nestedArray
    .filter((each) => each instanceof protobuf.Service)
    .sort((a, b) => Number(a.name === 'Cluster') - Number(b.name === 'Cluster'))
  /** @type {Set<protobuf.Type | protobuf.Enum>} */
  const types = new Set()
  /** @param {protobuf.Type | protobuf.Enum | null} type */
  const add = (type) => {
    if (type === null || types.has(type)) return
    types.add(type)
    if (type instanceof protobuf.Type) for (const field of type.fieldsArray) add(field.resolvedType)
  }
  for (const method of services.flatMap(({ methodsArray }) => methodsArray)) {
    add(method.resolvedRequestType)
    add(method.resolvedResponseType)
  }
  return { services, types: [...types] }
}

/**
 * The text before a field's type.
 *
 * @param {protobuf.Field} field
 */
export function labelOf(field) {
  if (field.repeated) return 'repeated '
  return field.options?.proto3_optional ? 'optional ' : ''
}

/**
 * A field's oneof, unless that only makes it optional.
 *
 * @param {protobuf.Field} field
 */
export function oneofOf(field) {
  return field.options?.proto3_optional ? null : field.partOf
}
