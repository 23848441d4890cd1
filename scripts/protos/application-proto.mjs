// Derives api/balsa.proto. The released kv.proto can neither lose messages nor rename fields, but a copy can: only
// numbers and method paths are on the wire. A second field for `from` would be unsafe instead, because an older node
// would skip it, and delete or read from the first key on.
import protobuf from 'protobufjs'
import { apiWithout, INTERNAL, labelOf, oneofOf, RENAMED } from './schema.mjs'

const ADMINISTRATION = ['Cluster', 'Kv.ChangeRights', 'Kv.Rights']

/** Each has an integer counterpart. */
const DECIMAL = [
  ...['value', 'min', 'max'].flatMap((name) => [`IncrementRequest.${name}`, `IncrementOperation.${name}`]),
  'Condition.integer',
]

const HEAD = `// Balsa's API for applications, in one file without imports. See docs/api-reference.md.
// Generated from protos/balsa/v1 by \`npm run protos\`. Do not edit.
// It defines the same names as those files, so a program can use only one of the two.
syntax = "proto3";

package balsa.v1;

option go_package = "./balsa/v1;balsav1";
option java_multiple_files = true;
option java_outer_classname = "BalsaProto";
option java_package = "balsa.v1";`

export function applicationProto() {
  const { services, types } = apiWithout([...INTERNAL, ...ADMINISTRATION, ...DECIMAL])
  const topLevel = types.filter(({ parent }) => !(parent instanceof protobuf.Type))
  const blocks = [...services.map(serviceLines), ...topLevel.map(typeLines)]
  return `${[HEAD, ...blocks.map((lines) => lines.join('\n'))].join('\n\n')}\n`
}

/** @param {protobuf.Service} service */
function serviceLines(service) {
  const methods = service.methodsArray.flatMap((method) => {
    const request = `${method.requestStream ? 'stream ' : ''}${method.requestType}`
    const response = `${method.responseStream ? 'stream ' : ''}${method.responseType}`
    return [...commentLines(method.comment), `rpc ${method.name}(${request}) returns (${response});`]
  })
  return block('service', service, methods)
}

/**
 * @param {protobuf.Type | protobuf.Enum} type
 * @returns {string[]}
 */
function typeLines(type) {
  if (type instanceof protobuf.Enum) {
    const values = Object.entries(type.values).flatMap(([name, number]) =>
      commented(`${name} = ${number};`, type.comments[name]),
    )
    return block('enum', type, values)
  }
  const nested = /** @type {(protobuf.Type | protobuf.Enum)[]} */ (type.nestedArray)
  const members = new Set(type.fieldsArray.map((field) => oneofOf(field) ?? field))
  const fields = [...members].flatMap((member) =>
    member instanceof protobuf.OneOf
      ? block('oneof', member, type.fieldsArray.filter(({ partOf }) => partOf === member).flatMap(fieldLines))
      : fieldLines(member),
  )
  return block('message', type, [...nested.flatMap(typeLines), ...fields])
}

/** @param {protobuf.Field} field */
function fieldLines(field) {
  const name = RENAMED.get(field.name) ?? field.name
  const options = name === field.name ? '' : ` [json_name = "${field.name}"]`
  return commented(`${labelOf(field)}${field.type} ${name} = ${field.id}${options};`, field.comment)
}

/** @param {string} keyword @param {protobuf.ReflectionObject} object @param {string[]} lines */
function block(keyword, { name, comment }, lines) {
  return [...commentLines(comment), `${keyword} ${name} {`, ...lines.map((line) => `  ${line}`), '}']
}

/** @param {string} line @param {string | null | undefined} comment */
function commented(line, comment) {
  const joined = `${line} // ${comment}`
  return comment && !comment.includes('\n') && joined.length <= 118
    ? [joined]
    : [...commentLines(comment), line]
}

/** @param {string | null | undefined} comment */
function commentLines(comment) {
  return comment?.split('\n').map((line) => `// ${line}`.trimEnd()) ?? []
}
