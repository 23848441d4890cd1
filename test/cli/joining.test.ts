import assert from 'node:assert/strict'
import { mkdirSync, realpathSync } from 'node:fs'
import { join } from 'node:path'
import { it } from 'node:test'
import { withCopiesNamed } from '../../src/cli/commands/cluster/joining.ts'
import { resolveConfig } from '../../src/config/config.ts'
import { DiskError, DiskFullError } from '../../src/common/errors.ts'
import { SET_ASIDE_PREFIX } from '../../src/storage/private-directory.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

it('a full disk names the copies that self-repair has kept on it', async () => {
  const dataDir = realpathSync(temporaryDirectory())
  const config = { ...resolveConfig({}).config, dataDir }
  const [full, broken] = [new DiskFullError('The disk is full.'), new DiskError('The disk is broken.')]
  assert.equal(await withCopiesNamed(full, config), full)

  const copy = join(dataDir, `${SET_ASIDE_PREFIX}1`)
  mkdirSync(copy)
  const named = await withCopiesNamed(full, config)
  assert.ok(named instanceof DiskFullError)
  assert.ok(
    named.message.startsWith(full.message) && named.message.endsWith(`delete ${copy}.`),
    named.message,
  )
  assert.equal(await withCopiesNamed(broken, config), broken)
})
