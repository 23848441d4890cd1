import { type ChildProcess, spawn } from 'node:child_process'

/**
 * Waits for the end of its input, whose last line is the command's pid. Each process is suspended before its children
 * are listed, so that it cannot start another.
 */
const SCRIPT = `
trap '' HUP INT QUIT TERM USR1 USR2 ALRM ABRT
while read -r line; do command=$line; done
matching() { grep -ls "$1" /proc/[0-9]*/"$2" | cut -d/ -f3; }
children() { if [ -d /proc/self ]; then matching "^PPid:.$1$" status; else pgrep -P "$1"; fi; }
collect() {
  for pid; do
    case "$found " in *" $pid "*) continue ;; esac
    found="$found $pid"
    kill -STOP "$pid"
    collect $(children "$pid")
  done
}
collect $command
collect $(matching "$1" environ)
kill -KILL $found
`

/**
 * A shell that kills a command and its descendants if this process dies. That covers what Node cannot handle: SIGKILL,
 * real-time signals and crashes.
 */
export class Watchdog implements Disposable {
  readonly #shell: ChildProcess

  /** @param marker a string that appears only in the command's environment */
  constructor(marker: string) {
    this.#shell = spawn('/bin/sh', ['-c', SCRIPT, 'balsa-watchdog', marker], {
      // A signal to the whole process group must not reach it.
      detached: true,
      env: { PATH: ['/usr/bin', '/bin', process.env.PATH].filter(Boolean).join(':') },
      stdio: ['pipe', 'ignore', 'ignore'],
    })
    // On a system without a shell, the command runs unguarded.
    this.#shell.on('error', () => {})
    this.#shell.stdin?.on('error', () => {})
  }

  guard(command: ChildProcess): void {
    this.#shell.stdin?.write(`${command.pid ?? ''}\n`)
    // Its pid may be reused.
    command.once('exit', () => this.#shell.stdin?.write('\n'))
  }

  [Symbol.dispose](): void {
    if (this.#shell.pid !== undefined) this.#shell.kill('SIGKILL')
  }
}
