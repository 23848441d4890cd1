import { converted, message, type MessageType, uint } from '../encoding/codec.ts'
import type { LeveledFields } from '../encoding/leveled.ts'

/** A command with one kind of operation. */
export interface CommandOf<O> extends Header {
  readonly operation: O
}

/** Identifies a write by its session and its sequence number. */
export interface Header {
  readonly session: number
  readonly sequence: number
  readonly firstUnacked: number
}

export const NO_SESSION: Readonly<Header> = Object.freeze({ session: 0, sequence: 0, firstUnacked: 0 })

export const header: MessageType<Header> = message<Header>({
  session: [1, uint],
  sequence: [2, uint],
  firstUnacked: [3, uint],
})

/**
 * Builds a command. Copies field by field, because spreading an object would cost more than decoding the rest of the
 * request.
 */
export function commandOf<const O>(header: Header, operation: O): CommandOf<O> {
  const { session, sequence, firstUnacked } = header
  return { session, sequence, firstUnacked, operation }
}

/**
 * Creates the codec for an operation's unary request, which decodes to the command for the log.
 *
 * @param headerNumber the header's field number. The operation's fields from that number on are shifted up by one.
 */
export function commandRequest<O extends object>(
  fields: LeveledFields<O>,
  headerNumber: number,
): MessageType<CommandOf<O>> {
  const before: Record<string, unknown> = {}
  const after: Record<string, unknown> = {}
  for (const [name, field] of Object.entries<unknown>(fields)) {
    if (Array.isArray(field) && field[0] >= headerNumber) after[name] = [(field[0] as number) + 1, field[1]]
    else before[name] = field
  }
  const table = { ...before, header: [headerNumber, header], ...after }
  return converted(
    message<O & { readonly header: Header }>(table as never),
    (command: CommandOf<O>) => ({ header: command, ...command.operation }),
    ({ header, ...operation }) => commandOf(header, operation as unknown as O),
  )
}
