import { startStateOf } from './explain.ts'
import { escapeHtml, renderSvg } from './render-svg.ts'
import { formatCounts } from './render-text.ts'
import type { CheckResult, Operation, OperationKind, Violation, Window } from './types.ts'

export interface HtmlOptions {
  /** The title of the page. Default: "History". */
  readonly title?: string
}

/** Maximum number of operations in the diagram of a window's surroundings. */
const MAX_SURROUNDING_OPERATIONS = 60

/** How many operations before the window that diagram includes. */
const PRECEDING_OPERATIONS = 8

const KINDS: readonly (readonly [kind: OperationKind, label: string])[] = Object.freeze([
  ['read', 'read'],
  ['write', 'write'],
  ['cas', 'compare and swap'],
  ['delete', 'delete'],
])

/** Scrolls the diagrams to the right, where the most important part is. */
const SCROLL_SCRIPT =
  "<script>for (const each of document.querySelectorAll('.picture')) each.scrollLeft = each.scrollWidth</script>"

/**
 * Renders the result of a check as a self-contained HTML page. For each violation, it shows the minimal window as a
 * timeline, why it has no legal order, and the surrounding operations.
 */
export function renderHtml<State, Input, Output>(
  result: CheckResult<State, Input, Output>,
  { title = 'History' }: HtmlOptions = {},
): string {
  const { verdict, violations, undecided } = result
  const label = { linearizable: 'linearizable', violation: 'not linearizable', undecided: 'undecided' }[
    verdict
  ]
  const undecidedKeys = undecided.map((key) => `<code>${escapeHtml(key)}</code>`).join(', ')
  return [
    '<!doctype html>',
    '<html lang="en"><head><meta charset="utf-8">',
    '<meta name="viewport" content="width=device-width, initial-scale=1">',
    `<title>${escapeHtml(title)}: ${label}</title>`,
    `<style>${STYLE}</style></head><body>`,
    `<header><h1>${escapeHtml(title)} <span class="verdict ${verdict}">${label}</span></h1>`,
    `<p>${formatCounts(result)}, model <code>${escapeHtml(result.model.name)}</code></p></header>`,
    undecided.length > 0
      ? `<p class="note">The step limit was reached before these keys were decided: ${undecidedKeys}</p>`
      : '',
    violations.length > 0 ? legend(result) : '',
    ...violations.map((violation, index) => section(result, violation, index + 1)),
    violations.length > 0 ? SCROLL_SCRIPT : '',
    '</body></html>\n',
  ]
    .filter((part) => part !== '')
    .join('\n')
}

function legend<State, Input, Output>({ model, violations }: CheckResult<State, Input, Output>): string {
  const used = new Set(violations.flatMap(({ history }) => history.map(({ input }) => model.kind(input))))
  const kinds = KINDS.filter(([kind]) => used.has(kind)).map(
    ([kind, label]) => `<span><i class="swatch ${kind}"></i>${label}</span>`,
  )
  return [
    '<div class="legend">',
    ...kinds,
    '<span><i class="swatch unknown"></i>outcome unknown</span>',
    '<span><i class="dot">1</i>the longest legal order</span>',
    '<span><i class="dot bad">✗</i>cannot be linearized before it returns</span>',
    '</div>',
  ].join('')
}

function section<State, Input, Output>(
  { model }: CheckResult<State, Input, Output>,
  violation: Violation<Input, Output>,
  number: number,
): string {
  const { key, window, explanation, history } = violation
  const operations = byCall([...window.operations, ...window.context])
  const around = surroundings(violation)
  const context =
    window.context.length === 0
      ? ''
      : '<p class="small">Faded: context, such as the write that a read observed.</p>'
  const diagram = renderSvg(model, {
    start: startStateOf(model, window),
    operations,
    emphasized: new Set(window.operations),
    order: window.order,
    blocked: window.blocked,
  })
  return [
    `<section><h2>${number}. Key <code>${escapeHtml(key)}</code></h2>`,
    `<p>${escapeHtml(explanation)}</p>`,
    `<h3>Minimal window: ${operations.length} of ${history.length} operations</h3>`,
    `<div class="picture">${diagram}</div>${context}`,
    around.length > operations.length ? surroundingsDiagram(model, violation, around) : '',
    '</section>',
  ].join('\n')
}

function surroundingsDiagram<State, Input, Output>(
  model: CheckResult<State, Input, Output>['model'],
  { order, blocked, window, history }: Violation<Input, Output>,
  around: readonly Operation<Input, Output>[],
): string {
  const diagram = renderSvg(model, {
    start: model.initial,
    operations: around,
    emphasized: windowOperations(window),
    order,
    blocked,
  })
  return [
    `<details open><summary>Surrounding history: ${around.length} of the key's ${history.length} operations, `,
    `with the longest legal order of the full history (${order.length} operations)</summary>`,
    `<div class="picture">${diagram}</div></details>`,
  ].join('')
}

/** The key's operations during the window, a few before it, and those up to where the longest overall order ended. */
function surroundings<Input, Output>({
  window,
  history,
  blocked,
}: Violation<Input, Output>): Operation<Input, Output>[] {
  const inWindow = windowOperations(window)
  const core = [...inWindow, blocked]
  const start = Math.min(...core.map(({ call }) => call))
  const end = Math.max(...core.map((operation) => endOf(operation, operation.call)))
  const before = history.filter(({ call }) => call < start)
  const recent = new Set(before.slice(-PRECEDING_OPERATIONS))
  const during = history.filter(
    (operation) =>
      recent.has(operation) || (operation.call <= end && endOf(operation, operation.call) >= start),
  )
  if (during.length <= MAX_SURROUNDING_OPERATIONS) return during
  // Keep the end, which explains the most, and everything in the window.
  const kept = new Set([
    ...during.slice(-MAX_SURROUNDING_OPERATIONS),
    ...during.filter((operation) => inWindow.has(operation)),
  ])
  return byCall([...kept])
}

function windowOperations<Input, Output>(window: Window<Input, Output>): Set<Operation<Input, Output>> {
  return new Set([...window.operations, ...window.context])
}

function endOf({ output, return: end }: Operation, fallback: number): number {
  return output === undefined ? fallback : end
}

function byCall<O extends Operation>(operations: readonly O[]): O[] {
  return [...operations].sort((a, b) => a.call - b.call)
}

/** The page's stylesheet, with light and dark themes. */
const STYLE = `
:root {
  color-scheme: light dark;
  --page: #fbfbfa; --ink: #22252a; --quiet: #6b7280; --line: #e3e4e1; --stripe: #f2f3f0; --card: #ffffff;
  --bad: #c92a2a; --good: #2b8a3e; --order: #343a40;
  --read: #d0e3f7; --read-edge: #4285c4; --write: #d3f0dc; --write-edge: #3c9a5f;
  --cas: #fde6c4; --cas-edge: #d08a2e; --delete: #e6dff5; --delete-edge: #8461c5;
}
@media (prefers-color-scheme: dark) {
  :root {
    --page: #16181b; --ink: #e6e7e9; --quiet: #9aa0a8; --line: #2d3136; --stripe: #1f2226; --card: #1a1d20;
    --bad: #ff7b72; --good: #63c77e; --order: #d4d7da;
    --read: #1d3a57; --read-edge: #5b9bd8; --write: #1c4229; --write-edge: #57b67a;
    --cas: #4d3714; --cas-edge: #dfa04a; --delete: #362a52; --delete-edge: #a488dd;
  }
}
body { margin: 2rem auto; padding: 0 1.5rem; max-width: 1280px; background: var(--page); color: var(--ink);
  font: 15px/1.55 system-ui, -apple-system, "Segoe UI", "DejaVu Sans", sans-serif; }
h1 { font-size: 1.5rem; margin: 0; } h2 { font-size: 1.2rem; margin: 0 0 .5rem; }
h3, summary { font-size: .95rem; font-weight: 600; margin: 1.1rem 0 .5rem; }
summary { cursor: pointer; }
header p, .small { color: var(--quiet); margin: .3rem 0 0; } .small { font-size: .87rem; }
code { font: .93em ui-monospace, "DejaVu Sans Mono", Menlo, monospace; }
.verdict { font-size: .85rem; font-weight: 600; padding: .25em .7em; border-radius: 1em; color: #fff;
  vertical-align: middle; margin-left: .4em; background: var(--quiet); }
.verdict.violation { background: #c92a2a; } .verdict.linearizable { background: #2b8a3e; }
section { margin: 1.4rem 0; padding: 1.2rem 1.4rem; background: var(--card); border: 1px solid var(--line);
  border-radius: 10px; }
.legend { display: flex; flex-wrap: wrap; gap: .4rem 1.4rem; margin-top: 1.2rem; font-size: .87rem;
  color: var(--quiet); }
.legend span { display: inline-flex; align-items: center; gap: .45rem; }
.swatch { width: 22px; height: 14px; border-radius: 4px; border: 1.5px solid; display: inline-block; }
.swatch.read { background: var(--read); border-color: var(--read-edge); }
.swatch.write { background: var(--write); border-color: var(--write-edge); }
.swatch.cas { background: var(--cas); border-color: var(--cas-edge); }
.swatch.delete { background: var(--delete); border-color: var(--delete-edge); }
.swatch.unknown { border-color: var(--quiet); border-style: dashed; }
.dot { width: 16px; height: 16px; border-radius: 50%; background: var(--order); color: var(--card);
  font: 600 10px/16px system-ui, sans-serif; text-align: center; display: inline-block; }
.dot.bad { background: var(--bad); }
.picture { overflow-x: auto; border: 1px solid var(--line); border-radius: 8px; }
svg { display: block; min-width: 100%; font: 12px ui-monospace, "DejaVu Sans Mono", Menlo, monospace; }
.row0 { fill: var(--card); } .row1 { fill: var(--stripe); }
.client { text-anchor: end; fill: var(--quiet); }
.bar rect { stroke-width: 1.5; } .label { fill: var(--ink); }
.bar.read rect { fill: var(--read); stroke: var(--read-edge); }
.bar.write rect { fill: var(--write); stroke: var(--write-edge); }
.bar.cas rect { fill: var(--cas); stroke: var(--cas-edge); }
.bar.delete rect { fill: var(--delete); stroke: var(--delete-edge); }
.bar.faint rect { fill-opacity: .35; stroke-opacity: .45; } .label.faint { fill: var(--quiet); }
.bar.open rect { stroke-dasharray: 5 4; }
.bar.blocked rect { stroke: var(--bad); stroke-width: 2.5; stroke-opacity: 1; }
.order { fill: none; stroke: var(--order); stroke-width: 2; stroke-linejoin: round; opacity: .75; }
.search { stroke: var(--bad); stroke-width: 2; stroke-dasharray: 4 4; }
line.end { stroke: var(--bad); stroke-width: 1.5; stroke-dasharray: 2 3; }
text.end { fill: var(--bad); font-weight: 600; text-anchor: middle; font-family: system-ui, sans-serif; }
.point circle { fill: var(--order); }
.point text { fill: var(--card); text-anchor: middle; font: 600 10px system-ui, sans-serif; }
.cross circle { fill: var(--bad); } .cross path { stroke: #fff; stroke-width: 2.2; fill: none; }
`
