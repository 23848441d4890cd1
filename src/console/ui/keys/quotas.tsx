import { formatBytes, formatCount } from '../../../common/format.ts'
import type { QuotaState } from '../../keys/types.ts'
import { escapeKey } from './bytes.ts'
import { pluralize } from './labels.ts'
import { linkTo } from './url-state.ts'

/** The others are collapsed, to leave room for the keys. */
const OPEN_QUOTAS = 3

/** The same threshold as in the alert rules. */
const WARNING_RATIO = 0.8

/** The quotas around and inside a folder, fullest first. */
export function Quotas({ quotas }: { quotas: readonly QuotaState[] }) {
  if (quotas.length === 0) return null
  const others = quotas.slice(OPEN_QUOTAS)
  return (
    <section class="keys-quotas" aria-label="Quotas">
      {quotas.slice(0, OPEN_QUOTAS).map(quotaLine)}
      {others.length > 0 && (
        <details>
          <summary>{pluralize(others.length, 'more quota')}</summary>
          {others.map(quotaLine)}
        </details>
      )}
    </section>
  )
}

function quotaLine(quota: QuotaState) {
  const { prefix, bytes, maxBytes, keys, maxKeys, isEnforced } = quota
  const usage = [
    maxBytes > 0 && `${formatBytes(bytes)} of ${formatBytes(maxBytes)}`,
    maxKeys > 0 && `${formatCount(keys)} of ${pluralize(maxKeys, 'key')}`,
    !isEnforced && 'log only',
  ]
  return (
    <div class="keys-bar" key={prefix}>
      <span class="keys-quota-name">
        <QuotaBadge quota={quota} /> <a href={linkTo({ prefix })}>{escapeKey(prefix) || 'All keys'}</a>
      </span>
      <span class="muted">{usage.filter(Boolean).join(' · ')}</span>
    </div>
  )
}

/** A quota's usage. */
export function QuotaBadge({ quota: { ratio } }: { quota: QuotaState }) {
  const severity = ratio >= 1 ? 'bad' : ratio >= WARNING_RATIO ? 'warn' : 'accent'
  // Rounded down, so that 100% means full. The small addend makes up for 0.29 * 100 being less than 29.
  return <span class={`badge ${severity}`}>{formatCount(Math.floor(100 * ratio + 1e-9))}% of quota</span>
}
