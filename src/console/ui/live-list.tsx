import { useRef, useState } from 'preact/hooks'
import { formatCount } from '../../common/format.ts'
import type { Api, RequestOf, ResponseOf } from '../api.ts'
import { useCall } from './calls.ts'

/**
 * Polls a method whose rows move around. Unlike `useCall`, it keeps the old rows while a changed request loads, and
 * comes with a button that holds them still.
 */
export function useLiveList<Name extends keyof Api>(
  name: Name,
  request: RequestOf<Name>,
  intervalMs: number,
) {
  const [isPaused, setPaused] = useState(false)
  const { data, error, reload } = useCall(name, request, isPaused ? undefined : intervalMs)
  const requestKey = JSON.stringify(request)
  const shown = useRef<{ readonly requestKey: string; readonly data: ResponseOf<Name> } | undefined>(
    undefined,
  )
  if (data !== undefined && (!isPaused || shown.current?.requestKey !== requestKey))
    shown.current = { requestKey, data }
  return {
    data: shown.current?.data,
    // The application shell reports a lost connection.
    error: error?.code === 'DISCONNECTED' ? undefined : error,
    resume: (): void => {
      setPaused(false)
      reload()
    },
    pauseButton: (
      <button class={isPaused ? 'primary' : undefined} onClick={() => setPaused(!isPaused)}>
        {isPaused ? 'Resume updates' : 'Pause updates'}
      </button>
    ),
  }
}

/** The numbers of rows that a list grows through. */
export const ROW_STEPS = Object.freeze([10, 100, 500] as const)

interface MoreRowsProps {
  readonly limit: number
  readonly total: number
  readonly setLimit: (limit: number) => void
}

/** The footer of a list that shows at most `limit` of its rows. */
export function MoreRows({ limit, total, setLimit }: MoreRowsProps) {
  const [first] = ROW_STEPS
  if (total <= first) return null
  const next = ROW_STEPS.find((step) => step > limit)
  return (
    <p class="table-more">
      <span class="muted">
        Showing {formatCount(Math.min(limit, total))} of {formatCount(total)}
        {total > limit && next === undefined && '. Use the filter to find the others.'}
      </span>
      {total > limit && next !== undefined && <button onClick={() => setLimit(next)}>Show more</button>}
      {limit > first && <button onClick={() => setLimit(first)}>Show fewer</button>}
    </p>
  )
}
