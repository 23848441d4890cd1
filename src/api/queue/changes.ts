import type { CallGuard } from '../../requests/call-guard.ts'
import type { Caller } from '../../rpc/message-stream.ts'
import type { EventFormat } from '../../watch/events.ts'
import type { WatchSink } from '../../watch/watches.ts'
import type { WatchEvent, WatchRequest } from '../../wire/keys/watch.ts'
import type { QueueHost } from './host.ts'

/** Unencoded events, or undefined if the watch has failed. */
type Changes = readonly WatchEvent[] | undefined

const RAW_EVENTS: EventFormat<Changes> = Object.freeze({
  name: 'changes',
  createBuilder() {
    const events: WatchEvent[] = []
    let size = 0
    return {
      add({ entry }: WatchEvent) {
        const [key, value] = [Uint8Array.from(entry.key), Uint8Array.from(entry.value)]
        events.push({ entry: { ...entry, key, value }, previous: undefined })
        return (size += key.length + value.length)
      },
      finish: () => events,
    }
  },
  errorMessage: () => undefined,
})

/**
 * Yields all changes to key ranges, starting at a revision, until the consumer stops. Throws if the node
 * stops, the changes have been compacted, or the guard refuses.
 */
export async function* changesOf(
  host: QueueHost,
  ranges: readonly Pick<WatchRequest, 'from' | 'keyFilter' | 'to'>[],
  revision: number,
  caller: Caller,
  guard: CallGuard,
): AsyncGenerator<WatchEvent> {
  let events: WatchEvent[] = []
  let failure: Error | undefined
  let wake = (): void => {}
  const fail = (error: Error): void => {
    failure ??= error
    wake()
  }
  const sink: WatchSink<Changes> = {
    guard,
    outlastsOutage: caller.outlastsOutage === true,
    // Backpressure: until these events are consumed, later ones stay in the store.
    get congested() {
      return events.length > 0
    },
    send(batch) {
      if (batch === undefined) return fail(host.errors.compacted)
      for (const event of batch) events.push(event)
      wake()
    },
    end() {
      caller.account?.markUnserved()
      fail(host.errors.stopped)
    },
  }
  const whenAllowed = async (): Promise<void> => {
    const refusal = await guard.decision()
    if (refusal !== undefined) throw host.errorOf(refusal, caller)
  }
  const watches = ranges.map((range) =>
    host.replica.watches.open({ ...range, revision, previous: false }, sink, RAW_EVENTS),
  )
  const endSupervision = host.supervise?.(fail)
  guard.onDecision = () => {
    if (guard.refusal === undefined) host.touchToken?.(caller)
    for (const watch of watches) watch.recheck()
  }
  try {
    for (;;) {
      const next = events
      events = []
      for (const watch of watches) watch.drained()
      for (const event of next) {
        await whenAllowed()
        yield event
      }
      // A refusal also fails the watch, so it comes first.
      await whenAllowed()
      if (failure !== undefined) throw failure
      if (events.length === 0) await new Promise<void>((resolve) => (wake = resolve))
    }
  } finally {
    endSupervision?.()
    for (const watch of watches) watch.close()
  }
}
