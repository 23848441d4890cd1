// Compares the commands that run a command with flock and timeout, and with the manual's tables of differences.
import assert from 'node:assert/strict'
import { spawn, spawnSync } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { constants } from 'node:os'
import { after, before, describe, it } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { CLI } from '../../support/cluster.ts'
import { type LiveNode, startLiveNode } from '../../support/live-cluster.ts'
import { needs, program } from '../../support/needs.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { until } from '../../support/until.ts'
import { balsa, balsaOk } from '../support/balsa.ts'

const MANUAL = readFileSync(new URL('../../../docs/cli-reference.md', import.meta.url), 'utf8')

/** The signals in the row of the manual that starts with the given one. */
function row(first: NodeJS.Signals): number[] {
  const [cell] = new RegExp(`^\\| ${first}[^|]*`, 'm').exec(MANUAL)!
  return cell.match(/SIG\w+/g)!.map((name) => constants.signals[name as NodeJS.Signals])
}

const REAL_TIME = 40
const WRAPPERS = ['lock', 'once', 'elect', 'watch']
const REFERENCES = ['flock', 'timeout']

/** It fails, so that `watch` ends. */
const PROBE = `
echo input $(cat /dev/stdin) $(cat <&3) $(cat <&9)
echo descriptors $(ls /proc/self/fd)
echo output >&7
umask; pwd; grep -v 'open files' /proc/self/limits
env | grep -Ev '^(_|SHLVL|BALSA_(COMMAND_ID|LOCK_TOKEN|TYPE|KEY|REVISION|TIME))=' | sort
exit 7`

/** Reports each signal, and survives it. Its child has no marker, and its orphan no parent. */
const LISTENER = `
env -i sleep 60 & child=$!
orphan=$(sleep 60 >/dev/null & echo $!)
for n in $(seq 16) $(seq 20 31); do trap "echo got $n" $n; done
echo ready $$ $child $orphan
while kill -0 $child; do wait; done 2>/dev/null
sleep 60`

const SCRIPTS = {
  probe: PROBE,
  listener: LISTENER,
  polite: `trap 'kill $!; exit 0' HUP INT QUIT TERM; sleep 60 & echo ready $$; wait`,
  terminal: 'for fd in 0 1 2; do test -t $fd && printf $fd; done; printf tty >/dev/tty; exit 7',
  resets: `trap 'echo hangup' HUP; kill -HUP $$; ulimit -Sn; exit 7`,
  killed: 'kill -USR2 $$',
}

/** A process that is gone counts as a zombie. */
function stateOf(pid: number): string {
  try {
    return /\) (\w)/.exec(readFileSync(`/proc/${pid}/stat`, 'latin1'))![1]!
  } catch {
    return 'Z'
  }
}

const allIn = (state: string, pids: readonly number[]): Promise<boolean> =>
  until(`state ${state}`, () => pids.every((pid) => stateOf(pid) === state))

describe('a wrapped command', needs('linux', program('perl'), program('bash')), () => {
  let node: LiveNode
  before(async () => {
    process.chdir(temporaryDirectory())
    node = await startLiveNode()
    await balsaOk('--endpoints', node.clientAddress, 'put', 'watched', 'value')
    for (const [name, text] of Object.entries(SCRIPTS))
      writeFileSync(name, `#!/bin/sh\n${text}\n`, { mode: 0o755 })
    writeFileSync('bare', 'exit 9\n', { mode: 0o755 })
    writeFileSync('text', 'file\n')
  })
  after(() => node.stop())

  function argsOf(wrapper: string, program: string, flags: readonly string[] = []): string[] {
    const start = ['--endpoints', node.clientAddress, '--timeout', '30s', wrapper, ...flags]
    if (wrapper === 'watch') return [...start, 'watched', '--from-revision', '1', '--exec', `exec ${program}`]
    if (wrapper === 'once') start.push('--remember', '1d')
    return [...start, randomUUID(), '--', program]
  }

  function lineOf(wrapper: string, program: string, ...flags: string[]): string {
    if (wrapper === 'flock') return `flock --close ${randomUUID()} ${program}`
    if (wrapper === 'timeout') return `timeout 60 ${program}`
    return [process.execPath, CLI, ...argsOf(wrapper, program, flags)].map((word) => `'${word}'`).join(' ')
  }

  /** Runs a line in its own process group. In its own session, it could not be suspended. */
  function start(line: string) {
    const child = spawn('perl', ['-e', 'setpgrp; exec @ARGV', 'bash', '-c', `ulimit -c 0; ${line}`], {
      stdio: ['ignore', 'pipe', 'pipe'],
    })
    const output = { text: '', errors: '' }
    child.stdout.setEncoding('utf8').on('data', (text: string) => (output.text += text))
    child.stderr.setEncoding('utf8').on('data', (text: string) => (output.errors += text))
    const printed = (pattern: RegExp) =>
      until(`${pattern}`, () => pattern.exec(output.text) ?? false, { evidence: () => output.errors })
    return {
      pid: child.pid!,
      printed,
      ready: async () => (await printed(/ready (.*)\n/))[1]!.split(' ').map(Number),
      ended: once(child, 'close').then(() => ({
        ...output,
        code: child.exitCode ?? 128 + constants.signals[child.signalCode!],
      })),
      [Symbol.dispose]: () => void spawnSync('bash', ['-c', `kill -KILL -- -${child.pid}`]),
    }
  }

  it('has a row in the manual for every signal', () => {
    const rows = ['SIGTERM', 'SIGUSR1', 'SIGTSTP', 'SIGPIPE', 'SIGKILL', 'SIGSTOP'] as const
    assert.deepEqual(new Set(rows.flatMap(row)), new Set(Object.values(constants.signals)))
  })

  for (const wrapper of [...REFERENCES, ...WRAPPERS]) {
    const isReference = REFERENCES.includes(wrapper)
    describe(`under ${wrapper}`, isReference ? needs(program(wrapper)) : {}, () => {
      it('inherits what it would without a wrapper', async () => {
        const probe = (line: string) =>
          start(
            `umask 027; ulimit -St 999; echo value | ${line} 3<text 7>&1 9< <(echo pipe) 17<text 200<text`,
          ).ended
        const { text, code } = await probe(lineOf(wrapper, './probe'))
        assert.match(text, /^input value file pipe\n/)
        assert.deepEqual([text, code], [(await probe('./probe')).text, 7])
      })

      it('has the terminal', needs(program('script')), async () => {
        const { text } = await start(`script -qc "${lineOf(wrapper, './terminal')}" /dev/null`).ended
        assert.match(text, wrapper === 'watch' ? /^12tty/ : /^012tty/)
      })

      it('differs in ignored signals and open files as listed', async () => {
        const { text } = await start(
          `trap '' HUP; ulimit -n 900; ulimit -Sn 500; ${lineOf(wrapper, './resets')}`,
        ).ended
        assert.match(text, isReference ? /^500$/m : /^hangup\n900$/m)
      })

      it('determines the exit code', async () => {
        const codeOf = async (program: string): Promise<number> =>
          isReference
            ? (await start(lineOf(wrapper, program)).ended).code
            : (await balsa(...argsOf(wrapper, program))).exitCode
        const unstartable = { flock: [69, 69], timeout: [127, 126], watch: [127, 126] }[wrapper] ?? [2, 2]
        assert.deepEqual(await Promise.all(['./bare', './killed', './missing', './text'].map(codeOf)), [
          9,
          128 + constants.signals.SIGUSR2,
          ...unstartable,
        ])
        assert.ok(unstartable.includes(await codeOf('./text/below')))
      })

      it('outlives a killed wrapper only if that is not balsa', async () => {
        for (const signal of wrapper === 'lock'
          ? [...row('SIGKILL'), REAL_TIME]
          : [isReference ? 9 : REAL_TIME]) {
          using run = start(`exec ${lineOf(wrapper, './listener')}`)
          const pids = await run.ready()
          process.kill(run.pid, signal)
          await allIn('Z', [run.pid])
          await allIn(isReference ? 'S' : 'Z', pids)
        }
      })

      if (isReference) return

      it('gets the signals that the manual says, and is killed after --grace', async () => {
        using run = start(`exec ${lineOf(wrapper, './listener', '--grace', '0s')}`)
        const pids = await run.ready()
        for (const signal of row('SIGPIPE')) process.kill(run.pid, signal)
        for (const signal of row('SIGUSR1')) {
          process.kill(run.pid, signal)
          await run.printed(new RegExp(`got ${signal}\n`))
        }
        for (const signal of row('SIGTSTP')) {
          process.kill(run.pid, signal)
          await allIn('T', [run.pid, ...pids])
          process.kill(run.pid, 'SIGCONT')
          await allIn('S', pids)
        }
        process.kill(run.pid, row('SIGTERM')[WRAPPERS.indexOf(wrapper)])
        const { text, code } = await run.ended
        assert.deepEqual(text.match(/(?<=got )\d+/g)!.map(Number), row('SIGUSR1'))
        assert.equal(code, 128 + 9)
        await allIn('Z', pids)
      })
    })
  }

  it('never resumes if its lock expired while it was suspended', async () => {
    using run = start(`exec ${lineOf('lock', './listener', '--ttl', '2s')}`)
    await run.ready()
    process.kill(run.pid, 'SIGTSTP')
    await until('the lock to expire', async () => {
      const { text } = await balsa('--endpoints', node.clientAddress, 'lock', 'ls', '--json')
      return !text.includes(`"pid":${run.pid}`)
    })
    process.kill(run.pid, 'SIGCONT')
    const { text, errors, code } = await run.ended
    assert.doesNotMatch(text, /got/)
    // Either its timer or its watch notices first.
    assert.match(errors, /lost the lock.*(was paused|has expired)/)
    assert.equal(code, 3)
  })

  it('stays resumed if an enclosing wrapper suspended it first', async () => {
    using run = start(`BALSA_COMMAND_ID='a b c' exec ${lineOf('lock', './listener')}`)
    await run.ready()
    process.kill(run.pid, 'SIGTSTP')
    await sleep(50)
    process.kill(run.pid, 'SIGSTOP')
    // Its own suspension becomes overdue.
    await sleep(500)
    process.kill(run.pid, 'SIGCONT')
    process.kill(run.pid, 'SIGUSR1')
    await run.printed(/got 10\n/)
  })

  it('is not recorded after a signal to its whole process group', async () => {
    using run = start(`exec ${lineOf('once', './polite')}`)
    await run.ready()
    process.kill(-run.pid, 'SIGHUP')
    const { errors, code } = await run.ended
    assert.match(errors, /interrupted by SIGHUP.*not recorded/)
    assert.equal(code, 129)
  })
})
