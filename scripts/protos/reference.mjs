// Renders the generated part of docs/api-reference.md.
import protobuf from 'protobufjs'
import { apiWithout, INTERNAL, labelOf, oneofOf } from './schema.mjs'

const MARKER = '<!-- The rest is generated from the .proto files by `npm run protos`. -->'

/** @param {string} page the current text, whose introduction is kept */
export function referencePage(page) {
  const { services, types } = apiWithout(INTERNAL)
  const [introduction = ''] = page.split(MARKER)
  const sections = [...services.flatMap(serviceSection), '## Messages', ...types.flatMap(typeSection)]
  return `${[introduction.trimEnd(), MARKER, ...sections].join('\n\n')}\n`
}

/** @param {protobuf.Service} service */
function serviceSection({ name, comment, methodsArray }) {
  const rows = methodsArray.map((method) => [
    `\`${method.name}\``,
    `${method.requestStream ? 'stream of ' : ''}${link(method.requestType)}`,
    `${method.responseStream ? 'stream of ' : ''}${link(method.responseType)}`,
    prose(method.comment),
  ])
  return [`## ${name} service`, prose(comment), table(['Call', 'Request', 'Response', 'Description'], rows)]
}

/** @param {protobuf.Type | protobuf.Enum} type */
function typeSection(type) {
  const body = type instanceof protobuf.Enum ? valueTable(type) : fieldTable(type)
  return [`### ${type.name}`, prose(type.comment), body]
}

/** @param {protobuf.Enum} type */
function valueTable({ values, comments }) {
  const rows = Object.keys(values).map((name) => [`\`${name}\``, prose(comments[name])])
  return table(['Value', 'Description'], rows)
}

/** @param {protobuf.Type} type */
function fieldTable({ fieldsArray }) {
  const rows = fieldsArray.map((field) => {
    const oneof = oneofOf(field)
    const type = labelOf(field) + (field.resolvedType ? link(field.resolvedType.name) : field.type)
    return [`\`${field.name}\``, oneof ? `${type}, in oneof \`${oneof.name}\`` : type, prose(field.comment)]
  })
  return rows.length === 0 ? 'It has no fields.' : table(['Field', 'Type', 'Description'], rows)
}

/** @param {string[]} head @param {string[][]} rows */
function table(head, rows) {
  return [head, head.map(() => '---'), ...rows].map((cells) => `| ${cells.join(' | ')} |`).join('\n')
}

/** @param {string} name */
function link(name) {
  return `[${name}](#${name.toLowerCase()})`
}

/**
 * Converts a comment to one line of Markdown.
 *
 * @param {string | null | undefined} comment
 */
function prose(comment) {
  return (comment ?? '')
    .replaceAll(/\s+/g, ' ')
    .replaceAll(/`[^`]*`|[<*[{]/g, (match) => (match.length > 1 ? match : `\\${match}`))
    .replaceAll('|', '\\|')
    .replaceAll(/docs\/([\w-]+\.md(?:#[\w-]+)?)/g, '[$1]($1)')
}
