import { useEffect, useState } from 'preact/hooks'
import type { Bytes } from '../../keys/types.ts'
import { hexOf, textOf } from './bytes.ts'

/** How long the button shows the result, in milliseconds. */
const RESULT_MS = 2000

/** Copies a value as it is stored or, if it is binary, as hex digits. */
export function CopyButton({ value, isBinary }: { value: Bytes; isBinary: boolean }) {
  const [result, setResult] = useState<string>()
  useEffect(() => {
    if (result === undefined) return
    const timer = setTimeout(() => setResult(undefined), RESULT_MS)
    return () => clearTimeout(timer)
  }, [result])
  const copy = async (button: HTMLElement): Promise<void> => {
    const text = textOf(value) ?? hexOf(value)
    try {
      await navigator.clipboard.writeText(text)
      setResult('Copied')
    } catch {
      // Over plain HTTP, `navigator.clipboard` exists only on loopback.
      setResult(copyWithCommand(text, button) ? 'Copied' : 'Copy failed')
    }
  }
  return (
    <button aria-live="polite" onClick={(event) => void copy(event.currentTarget)}>
      {result ?? (isBinary ? 'Copy hex' : 'Copy')}
    </button>
  )
}

function copyWithCommand(text: string, button: HTMLElement): boolean {
  const onCopy = (event: ClipboardEvent): void => {
    event.clipboardData?.setData('text/plain', text)
    event.preventDefault()
  }
  document.addEventListener('copy', onCopy)
  // Safari copies only if something is selected.
  getSelection()?.selectAllChildren(button.parentElement!)
  const isCopied = document.execCommand('copy')
  getSelection()?.removeAllRanges()
  document.removeEventListener('copy', onCopy)
  return isCopied
}
