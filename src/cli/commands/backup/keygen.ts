import { rm } from 'node:fs/promises'
import { dirname } from 'node:path'
import type { Command } from 'commander'
import { fileWriteFailure } from '../../../storage/disk-failure.ts'
import { PRIVATE_FILE_MODE } from '../../../storage/private-directory.ts'
import { syncDirectory } from '../../../storage/sync.ts'
import { type Invocation, print, writeLines } from '../../context.ts'
import { UsageError } from '../../failure.ts'
import { globalOptions } from '../../global-options.ts'
import { readIdentities } from '../../backup/key-files.ts'
import { checkName } from '../../mistakes.ts'
import { generateIdentity, recipientOf } from '../../../backup/age.ts'
import { open } from '../../../workarounds/file-handles.ts'

/** `balsa keygen FILE` writes the same file as `age-keygen`, and prints the public key. */
export function addKeygen(program: Command, { context }: Invocation): void {
  const command = program
    .command('keygen')
    .description('create a key for encrypted backups and archives, and print its public key')
    .argument('<file>', 'new file for the private key')
    .option('--public', 'print the public key of an existing file instead')
  command.action(async (file: string, flags: { public?: boolean }) => {
    const { json } = globalOptions(command, context.env)
    if (!flags.public) await checkName(context, file)
    const identities = flags.public
      ? await readIdentities({ identity: [file] }, context)
      : [await generateIdentity()]
    const recipients = await Promise.all(identities.map(async (identity) => (await recipientOf(identity))!))
    if (!flags.public) {
      const created = new Date().toISOString().replace(/\.\d+/, '')
      await createKeyFile(file, `# created: ${created}\n# public key: ${recipients[0]!}\n${identities[0]!}\n`)
      const advice = 'Keep a copy in a safe place: without it, nothing can be restored.'
      if (!json) await writeLines(context.stderr, `Wrote the private key to ${file}. ${advice}`)
    }
    await print(context.stdout, `${json ? JSON.stringify({ recipients }) : recipients.join('\n')}\n`)
  })
}

async function createKeyFile(path: string, text: string): Promise<void> {
  if (path === '-') throw new UsageError('specify a file for the private key')
  const file = await open(path, 'wx', PRIVATE_FILE_MODE).catch((error: unknown) => {
    if ((error as NodeJS.ErrnoException).code !== 'EEXIST') throw error
    throw new UsageError(
      `${path} already exists. Choose another file, or use --public to print its public key`,
    )
  })
  try {
    await file.writeFile(text)
    await file.sync()
  } catch (error) {
    await rm(path, { force: true })
    throw fileWriteFailure(error, path)
  } finally {
    await file.close()
  }
  await syncDirectory(dirname(path))
}
