import { createRequire, type LoadFnOutput, type LoadHookSync } from 'node:module'
import type * as TypeScript from 'typescript'

const ts = createRequire(import.meta.url)('typescript') as typeof TypeScript

const SOURCE = new URL('../../src/', import.meta.url).href

/** The sources of the errors that reach a client. */
const REWORDED = /^(api\/balsa|backup\/archive|client|kv\/access|replica\/refusals|requests|rpc)/

/** A module hook that rewords messages, by joining their words with underscores. */
export const load: LoadHookSync = (url, context, nextLoad) => {
  const loaded = nextLoad(url, context)
  if (!url.startsWith(SOURCE) || !REWORDED.test(url.slice(SOURCE.length))) return loaded
  return reword(url, loaded)
}

function reword(url: string, loaded: LoadFnOutput): LoadFnOutput {
  let source = Buffer.from(loaded.source as Uint8Array).toString()
  const file = ts.createSourceFile(url, source, ts.ScriptTarget.Latest)
  const visit = (node: TypeScript.Node): void => {
    // A string of up to two words may be the name of a kind.
    const isSentence = ts.isStringLiteral(node) && node.text.split(' ').length > 2
    if (!isSentence && !ts.isTemplateLiteralToken(node)) return ts.forEachChild(node, visit)
    const reworded = node.getText(file).replaceAll(/(?<=[a-z]) (?=[a-z])/g, '_')
    source = source.slice(0, node.getStart(file)) + reworded + source.slice(node.end)
  }
  visit(file)
  return { ...loaded, source }
}
