import type { BalsaClient } from '../../src/index.ts'
import { callConsole } from './console.ts'
import { until } from './until.ts'

/** The password of both users. */
export const PASSWORD = 'a long secret'

/**
 * Turns access control on, with the users `root` and `reader`, who may read only `open/`. Returns their console
 * tokens.
 */
export async function logInAsRootAndReader(
  client: BalsaClient,
  address: string,
): Promise<{ root: string; reader: string }> {
  await client.changeAccessControl({ action: 'addRole', role: 'open' })
  const range = { prefix: 'open/' }
  await client.changeAccessControl({
    action: 'grantPermission',
    role: 'open',
    range,
    read: true,
    write: false,
  })
  for (const [user, role] of Object.entries({ root: 'root', reader: 'open' })) {
    await client.changeAccessControl({ action: 'addUser', user, password: PASSWORD })
    await client.changeAccessControl({ action: 'grantRole', user, role })
  }
  await client.changeAccessControl({ action: 'enable' })
  await until('access control', async () => (await callConsole(address, 'session', {})).access !== 'open')
  const logIn = async (user: string) =>
    (await callConsole(address, 'login', { user, password: PASSWORD })).token
  return { root: await logIn('root'), reader: await logIn('reader') }
}
