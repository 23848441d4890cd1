/** Ends the key of a job's details. Quotas measure such keys separately. */
export const DETAILS_SUFFIX = '.balsa-job'

export function isDetailsKey(key: Uint8Array): boolean {
  const start = key.length - DETAILS_SUFFIX.length
  if (start <= 0) return false
  for (let i = 0; i < DETAILS_SUFFIX.length; i++)
    if (key[start + i] !== DETAILS_SUFFIX.charCodeAt(i)) return false
  return true
}
