import {
  EntryKind,
  LOG_START,
  type LogEntry,
  type LogPosition,
  type Proposal,
  type Term,
} from '../../../src/raft/types.ts'
import { configurationCodec } from '../../../src/wire/log/configuration.ts'
import { sealEntries } from '../../../src/wire/log/entry.ts'
import type { Configuration } from '../../../src/raft/configuration.ts'

/** A command of the model's state machine: `set KEY VALUE` or `delete KEY`. */
export function command(text: string): Proposal {
  return { kind: EntryKind.Command, data: Buffer.from(text) }
}

/** An entry as human-readable text. */
export function textOf(entry: Pick<LogEntry, 'kind' | 'data'>): string {
  if (entry.kind === EntryKind.NoOp) return 'no-op'
  if (entry.kind === EntryKind.Configuration)
    return describeConfiguration(configurationCodec.decode(entry.data))
  return Buffer.from(entry.data).toString()
}

/**
 * A short description of the members. A joint configuration lists the new voters, then `and`, then the outgoing ones.
 */
export function describeConfiguration(configuration: Configuration): string {
  const { voters, outgoing, learners, learnersNext } = configuration
  const groups = { voters, and: outgoing, learners, next: learnersNext }
  const named = Object.entries(groups).filter(([, ids]) => ids.length > 0)
  return named.map(([name, ids]) => `${name} ${ids.join(' ')}`).join(' ')
}

/**
 * Entries with the given terms after `previous`. The result is deterministic, so logs written as lists of terms (as
 * in Figure 3.6) agree exactly where their terms do.
 */
export function entriesOfTerms(terms: readonly Term[], previous: LogPosition = LOG_START): LogEntry[] {
  const entries: LogEntry[] = []
  for (const term of terms) {
    const last = entries.at(-1) ?? previous
    entries.push(...sealEntries(last, term, [command(`set k${last.index + 1} t${term}`)]))
  }
  return entries
}
