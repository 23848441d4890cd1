import { emitKeypressEvents, type Key } from 'node:readline'

const ENTER_SCREEN = '\x1b[?1049h\x1b[?25l'
const LEAVE_SCREEN = '\x1b[?25h\x1b[?1049l'

/** The current step in a script, which key presses move. */
export class Position {
  readonly #last: number
  #at = 0

  /** @param count the number of steps */
  constructor(count: number) {
    this.#last = count - 1
  }

  get at(): number {
    return this.#at
  }

  /** Handles a key press. Returns false to quit. */
  press({ name, ctrl, shift }: Pick<Key, 'name' | 'ctrl' | 'shift'>): boolean {
    switch (name) {
      case 'q':
      case 'escape':
        return false
      case 'c':
      case 'd':
        return ctrl !== true
      case 'space':
      case 'return':
      case 'enter':
      case 'right':
      case 'n':
        this.#at = Math.min(this.#at + 1, this.#last)
        return true
      case 'left':
      case 'backspace':
      case 'p':
        this.#at = Math.max(this.#at - 1, 0)
        return true
      case 'home':
      case 'g':
        this.#at = shift === true ? this.#last : 0
        return true
      case 'end':
        this.#at = this.#last
        return true
      default:
        return true
    }
  }
}

/** The required subset of standard input. */
export interface Keyboard extends NodeJS.ReadableStream {
  setRawMode(on: boolean): unknown
}

/** The required subset of standard output. */
export interface Display extends NodeJS.WritableStream {
  readonly columns: number
  readonly rows: number
}

/**
 * Shows a screen and redraws it on each key press until the user quits, then restores the terminal.
 *
 * @param draw renders a step's lines for the given terminal size
 */
export async function runPager(
  count: number,
  draw: (at: number, width: number, height: number) => readonly string[],
  input: Keyboard,
  output: Display,
): Promise<void> {
  const position = new Position(count)
  const show = (): void => {
    const lines = draw(position.at, output.columns, output.rows)
    output.write(`\x1b[H\x1b[J${lines.join('\r\n')}`)
  }
  const { promise: done, resolve: quit } = Promise.withResolvers<void>()
  const onKey = (_text: string | undefined, key: Key): void => {
    if (position.press(key)) show()
    else quit()
  }
  emitKeypressEvents(input)
  input.setRawMode(true)
  output.write(ENTER_SCREEN)
  input.on('keypress', onKey).once('end', quit)
  output.on('resize', show)
  process.once('SIGTERM', quit).once('SIGHUP', quit)
  try {
    show()
    await done
  } finally {
    input.off('keypress', onKey).off('end', quit)
    output.off('resize', show)
    process.off('SIGTERM', quit).off('SIGHUP', quit)
    output.write(LEAVE_SCREEN)
    input.setRawMode(false)
    input.pause()
  }
}
