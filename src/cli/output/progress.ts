import type { Writable } from 'node:stream'
import cliProgress from 'cli-progress'
import { writeLines } from '../context.ts'

/** Interval between progress lines when there is no terminal for a bar, in milliseconds. */
const LINE_MS = 5000

const MB = 1_000_000

/** How long to wait before explaining a delay, in milliseconds. */
const WAIT_MS = 1000

type Unit = 'bytes' | 'keys'

/** Shows the progress of one task. Disposing of it clears the display and restores the terminal. */
export interface Progress extends Disposable {
  /** @param keys the number of keys so far, if known */
  update(bytes: number, keys?: number): void
}

/**
 * Shows progress as a bar on a terminal, otherwise as a periodic line.
 *
 * @param total the expected amount, which may be an estimate, or 0 if unknown
 */
export function showProgress(
  stream: Writable & { readonly isTTY?: boolean },
  label: string,
  total: number,
  unit: Unit = 'bytes',
): Progress {
  return stream.isTTY === true
    ? new ProgressBar(stream, label, total, unit)
    : new ProgressLines(stream, label, unit === 'bytes' ? total : 0)
}

/** Prints the reason for a delay after WAIT_MS, then every LINE_MS until disposed. */
export function explainWait(stream: Writable, getMessage: () => string): Disposable {
  const report = () => {
    void writeLines(stream, `${getMessage()} …`)
    timer = setTimeout(report, LINE_MS)
  }
  let timer = setTimeout(report, WAIT_MS)
  return { [Symbol.dispose]: () => clearTimeout(timer) }
}

class ProgressBar implements Progress {
  readonly #bar: cliProgress.SingleBar
  readonly #unit: Unit

  constructor(stream: Writable, label: string, total: number, unit: Unit) {
    this.#unit = unit
    this.#bar = new cliProgress.SingleBar({
      stream,
      format: total === 0 ? `${label} {text}` : `${label} {bar} {percentage}% {text}`,
      barCompleteChar: '\u2588',
      barIncompleteChar: '\u2591',
      barsize: 30,
      hideCursor: true,
      clearOnComplete: true,
      // The program handles signals itself.
      gracefulExit: false,
    })
    this.#bar.start(Math.max(total, 1), 0, { text: '' })
  }

  update(bytes: number, keys?: number): void {
    const done = this.#unit === 'keys' ? (keys ?? 0) : bytes
    // The total may be an estimate, so clamp the bar to it.
    this.#bar.update(Math.min(done, this.#bar.getTotal()), { text: formatProgress(bytes, keys) })
  }

  [Symbol.dispose](): void {
    this.#bar.stop()
  }
}

class ProgressLines implements Progress {
  readonly #stream: Writable
  readonly #label: string
  readonly #total: number
  #nextLineAt = performance.now() + LINE_MS

  constructor(stream: Writable, label: string, total: number) {
    this.#stream = stream
    this.#label = label
    this.#total = total
  }

  update(bytes: number, keys?: number): void {
    if (performance.now() < this.#nextLineAt) return
    this.#nextLineAt = performance.now() + LINE_MS
    const totalSuffix =
      this.#total > bytes ? ` of about ${Math.ceil(this.#total / MB).toLocaleString('en')} MB` : ''
    void writeLines(this.#stream, `${this.#label}: ${formatProgress(bytes, keys)}${totalSuffix}`)
  }

  [Symbol.dispose](): void {}
}

function formatProgress(bytes: number, keys: number | undefined): string {
  const mb = `${Math.floor(bytes / MB).toLocaleString('en')} MB`
  return keys === undefined ? mb : `${keys.toLocaleString('en')} keys${bytes === 0 ? '' : `, ${mb}`}`
}
