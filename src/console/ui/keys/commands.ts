import type { Bytes, ChangePeriod, KeyState } from '../../keys/types.ts'
import { hexOf, INVISIBLE, utf8Of } from './bytes.ts'

// The POSIX shell commands that are equivalent to the buttons.

/** A command, with a note on how it differs from the button. */
export interface EquivalentCommand {
  readonly line: string
  readonly note?: string | undefined
}

/** Values larger than this are left out of the command. */
const MAX_VALUE_BYTES = 16 * 1024

/** Sets a key if it has not changed since it was seen. A `ttl`, such as `30s`, replaces its lease. */
export function saveCommand(
  key: Bytes,
  value: Bytes,
  seen: KeyState | undefined,
  ttl: string,
): EquivalentCommand {
  const isLong = value.length > MAX_VALUE_BYTES
  if (seen?.lease !== undefined && ttl === '' && !isLong && isTypable(key) && isTypable(value))
    return transaction(seen, { put: utf8Of(key), value: utf8Of(value), leaseId: seen.lease })
  const lifetime = ttl === '' ? seen?.lease && ' --keep-ttl' : ` --ttl ${shellQuote(ttl)}`
  const cas = `cas ${seen ? `--if-revision ${seen.modRevision}` : '--absent'}${lifetime ?? ''}`
  if (!isLong) return { line: command(cas, key, value) }
  return { line: `${command(cas, key)} - < ${isTypable(key) ? 'VALUE_FILE' : 'HEX_FILE'}` }
}

/** Deletes a key if it has not changed since it was seen. */
export function deleteCommand(seen: KeyState): EquivalentCommand {
  if (isTypable(seen.key)) return transaction(seen, { delete: utf8Of(seen.key) })
  const note = 'Unlike the button, this command deletes the key even if it has changed.'
  return { line: command('delete', seen.key), note }
}

/** Deletes all keys with a prefix. */
export function deleteTreeCommand(prefix: Bytes): EquivalentCommand {
  const option = isTypable(prefix)
    ? `--prefix=${shellQuote(utf8Of(prefix)!)}`
    : `--hex --prefix=${hexOf(prefix)}`
  return { line: `balsa delete ${option}` }
}

/** Copies all keys with a prefix. */
export function copyTreeCommand(prefix: Bytes, to: Bytes, keepTtl: boolean): EquivalentCommand {
  return { line: command(keepTtl ? 'copy --keep-ttl' : 'copy', prefix, to) }
}

/** Lists the changes under a prefix since a time, or from a revision on. */
export function changesCommand(prefix: Bytes, start: string | number): EquivalentCommand {
  const option = typeof start === 'number' ? `--from-revision ${start}` : `--since ${shellQuote(start)}`
  return { line: changesLine(option, prefix) }
}

/** Reverts the changes under a prefix in a period. */
export function undoCommand(prefix: Bytes, { from, until }: ChangePeriod): EquivalentCommand {
  const options = `--from-revision ${from} --to-revision ${until} --undo`
  return { line: `${changesLine(options, prefix)} | balsa import -` }
}

function changesLine(options: string, prefix: Bytes): string {
  return prefix === '' ? `balsa changes ${options}` : command(`changes ${options}`, prefix)
}

function transaction({ key, modRevision }: KeyState, step: object): EquivalentCommand {
  const body = { if: [{ key: utf8Of(key), modRevision }], then: [step] }
  return { line: `balsa transaction ${shellQuote(JSON.stringify(body))}` }
}

function command(head: string, ...operands: Bytes[]): string {
  const args = operands.every(isTypable)
    ? operands.map((each) => utf8Of(each)!)
    : ['--hex', ...operands.map((each) => hexOf(each))]
  if (operands.every(isTypable) && args.some((arg) => arg.startsWith('-'))) args.unshift('--')
  return `balsa ${head} ${args.map(shellQuote).join(' ')}`
}

/** True if the bytes can be pasted into a terminal as is. A single dash would mean standard input. */
function isTypable(bytes: Bytes): boolean {
  return bytes !== '-' && utf8Of(bytes)?.replaceAll('\n', '').search(INVISIBLE) === -1
}

function shellQuote(arg: string): string {
  return /^[\w./:@-]+$/.test(arg) ? arg : `'${arg.replaceAll("'", `'\\''`)}'`
}
