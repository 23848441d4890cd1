import ts from 'typescript'

const SEARCH_METHOD =
  /^(test|exec|match|matchAll|search|replace|replaceAll|includes|startsWith|endsWith|indexOf|lastIndexOf|split)$/

/** The names of variables and properties that hold text for people. */
const TEXT_NAME =
  /(message|details|advice|remedy|reason|problem|warning|health|finding|description|alarm|why|error|cause|failure|refusal)$/i

/** The other names may also hold a kind, which may be compared. */
const MESSAGE_NAME = /^(message|details|advice|remedy|finding)$/

const TWO_WORDS = /[A-Za-z]{2}[)?:,]* [(?:]*[a-z]{2}/

/** Longer than the name of any kind. */
const FOUR_WORDS = /(\S+ ){3}\S/

/**
 * Finds the code that searches, edits or compares English text. The search is syntactic: it goes by the name of what
 * is searched, and by whether the pattern has several words.
 *
 * @param sources the code, by file name
 * @returns the matching lines, by file name
 */
export function textMatches(sources: ReadonlyMap<string, string>): Map<string, string[]> {
  const files = [...sources].map(([name, code]) => ts.createSourceFile(name, code, ts.ScriptTarget.Latest))
  const phrases = new Set(files.flatMap(phraseConstants))
  return new Map(files.map((file) => [file.fileName, matchesIn(file, phrases)]))
}

function phraseConstants(file: ts.SourceFile): string[] {
  return file.statements
    .filter(ts.isVariableStatement)
    .flatMap(({ declarationList }) => declarationList.declarations)
    .filter(({ initializer }) => TWO_WORDS.test(literalOf(initializer)))
    .map(({ name }) => nameOf(name))
}

function matchesIn(file: ts.SourceFile, phrases: ReadonlySet<string>): string[] {
  const matches: string[] = []
  const visit = (node: ts.Node): void => {
    if (!isMatch(node, phrases)) return ts.forEachChild(node, visit)
    const { line } = file.getLineAndCharacterOfPosition(node.getStart(file))
    matches.push(`  ${line + 1}: ${node.getText(file).split('\n')[0]}`)
  }
  visit(file)
  return matches
}

function isMatch(node: ts.Node, phrases: ReadonlySet<string>): boolean {
  const isPhrase = (part: ts.Node | undefined): boolean =>
    TWO_WORDS.test(literalOf(part)) || phrases.has(nameOf(part))
  if (ts.isRegularExpressionLiteral(node)) return TWO_WORDS.test(node.text)
  if (ts.isNewExpression(node)) return nameOf(node.expression) === 'RegExp' && isPhrase(node.arguments?.[0])
  if (ts.isSwitchStatement(node)) return MESSAGE_NAME.test(nameOf(node.expression))
  if (ts.isBinaryExpression(node)) return comparesText(node, phrases)
  if (!ts.isCallExpression(node) || !ts.isPropertyAccessExpression(node.expression)) return false
  const method = node.expression.name.text
  if (!SEARCH_METHOD.test(method)) return false
  const [argument] = node.arguments
  const subject = method === 'test' || method === 'exec' ? argument : node.expression.expression
  return TEXT_NAME.test(nameOf(subject)) || MESSAGE_NAME.test(nameOf(argument)) || isPhrase(argument)
}

function comparesText(
  { left, operatorToken, right }: ts.BinaryExpression,
  phrases: ReadonlySet<string>,
): boolean {
  const { kind } = operatorToken
  if (kind !== ts.SyntaxKind.EqualsEqualsEqualsToken && kind !== ts.SyntaxKind.ExclamationEqualsEqualsToken)
    return false
  const sides = [left, right]
  if (sides.some((side) => FOUR_WORDS.test(literalOf(side)) || phrases.has(nameOf(side)))) return true
  return sides.every((side) => MESSAGE_NAME.test(nameOf(side)) || literalOf(side) !== '')
}

/** The fixed text of a string or a template. Empty for anything else. */
function literalOf(node: ts.Node | undefined): string {
  if (node === undefined) return ''
  if (ts.isStringLiteralLike(node)) return node.text
  if (!ts.isTemplateExpression(node)) return ''
  return [node.head, ...node.templateSpans.map(({ literal }) => literal)].map(({ text }) => text).join('_')
}

/** The name of the variable, property or function that a value comes from, ignoring conversions and defaults. */
function nameOf(node: ts.Node | undefined): string {
  if (node === undefined) return ''
  if (ts.isIdentifier(node)) return node.text
  if (ts.isPropertyAccessExpression(node)) return node.name.text
  if (ts.isParenthesizedExpression(node) || ts.isNonNullExpression(node) || ts.isAsExpression(node))
    return nameOf(node.expression)
  if (ts.isBinaryExpression(node)) return nameOf(node.left)
  if (!ts.isCallExpression(node)) return ''
  const callee = nameOf(node.expression)
  if (callee === 'String') return nameOf(node.arguments[0])
  const isConversion = /^(to[A-Z]|trim|slice)/.test(callee)
  return isConversion && ts.isPropertyAccessExpression(node.expression)
    ? nameOf(node.expression.expression)
    : callee
}
