import { isUtf8 } from 'node:buffer'
import type { Command } from 'commander'
import { print, type Invocation } from '../../context.ts'
import { escapeLine } from '../../output/escape.ts'
import { ExitCode } from '../../failure.ts'
import { callOptions } from '../../global-options.ts'
import {
  addNotationOptions,
  decode,
  display,
  encode,
  jsonKey,
  notationOf,
  type NotationFlags,
} from '../../input/values.ts'
import { printResult, withClient } from '../../with-client.ts'
import { longScan } from './extra-reads.ts'

/** `balsa ls [P]`: lists the immediate children of a prefix, like a directory listing. */
export function addList(program: Command, invocation: Invocation): void {
  const command = program
    .command('ls')
    .description(
      'list the keys directly under a prefix; deeper keys are collapsed into one line that ends in /',
    )
    .argument('[prefix]', 'key prefix, such as jobs/; omit for all keys', '')
  addNotationOptions(command).action(async (prefix: string, flags: NotationFlags) => {
    const notation = notationOf(flags)
    await withClient(command, invocation, async (call) => {
      const { client, options } = call
      const { stdout } = invocation.context
      const scanOptions = { ...callOptions(options), ...longScan(call) }
      for await (const { key, isFolder } of client.list(decode(prefix, notation), scanOptions)) {
        const isBinary = notation === 'utf8' && !isUtf8(key)
        if (options.json) {
          const keyFields = isBinary ? jsonKey(key, notation) : { key: encode(key, notation) }
          await print(stdout, `${JSON.stringify({ ...keyFields, isFolder })}\n`)
        } else if (isBinary && stdout.isTTY !== true) {
          await print(stdout, Buffer.concat([key, Buffer.from('\n')]))
        } else {
          await print(stdout, `${(stdout.isTTY ? escapeLine : String)(display(key, notation))}\n`)
        }
      }
      return ExitCode.Ok
    })
  })
}

/** `balsa count [P]`: prints the number of keys with a prefix. */
export function addCount(program: Command, invocation: Invocation): void {
  const command = program
    .command('count')
    .description('count the keys with a prefix')
    .argument('[prefix]', 'key prefix, such as jobs/; omit for all keys', '')
  addNotationOptions(command).action(async (prefix: string, flags: NotationFlags) => {
    await withClient(command, invocation, async (call) => {
      const range = { prefix: decode(prefix, notationOf(flags)) }
      const count = await call.client.count(range, callOptions(call.options))
      await printResult(call, { count }, `${count}`)
      return ExitCode.Ok
    })
  })
}
