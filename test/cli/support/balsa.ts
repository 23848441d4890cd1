import assert from 'node:assert/strict'
import { openBackup } from '../../../src/client/admin/backup.ts'
import { BalsaClient } from '../../../src/client/client.ts'
import { type FakeOptions, type FakeWorld, fakeWorld } from './fake-context.ts'

/** A world whose clients and backups are real. */
export function realWorld(options: FakeOptions = {}): FakeWorld {
  return fakeWorld({ connect: async (given) => new BalsaClient(given), openBackup, ...options })
}

/** Runs a command in this process, with real clients. */
export function balsa(...args: string[]) {
  return balsaIn(realWorld(), ...args)
}

/** Like `balsa`, for a command that must succeed. */
export async function balsaOk(...args: string[]): Promise<void> {
  const { exitCode, errors } = await balsa(...args)
  assert.equal(exitCode, 0, errors)
}

/** Like `balsa`, but in a world whose signals and streams the test controls. */
export async function balsaIn(world: FakeWorld, ...args: string[]) {
  const exitCode = await world.run(...args)
  return { exitCode, bytes: world.stdout.bytes, text: world.stdout.text, errors: world.stderr.text }
}
