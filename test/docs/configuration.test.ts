import assert from 'node:assert/strict'
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { ClientSession } from '../../src/client/dispatch/session.ts'
import { flagOf, SETTING_KEYS, SETTINGS, type SettingKey } from '../../src/config/settings.ts'
import { environmentName } from '../../src/config/variables.ts'
import { KV_LIMITS } from '../../src/kv/limits.ts'
import { MAX_ACCESS_CONTROL_BYTES } from '../../src/kv/access/changes.ts'
import { MAX_COMPARED_BYTES, MAX_COMPARED_KEYS } from '../../src/kv/transactions.ts'
import { CONNECTION_LIMITS } from '../../src/rpc/http2/limits.ts'
import { MAX_CONCURRENT_BACKUPS } from '../../src/api/balsa/backup-service.ts'
import { MAX_TOKEN_SECONDS } from '../../src/api/balsa/token-service.ts'
import { MAX_FAST_BYTES } from '../../src/wire/exchange/fast-writes.ts'
import { MAX_REQUEST_ITEMS } from '../../src/wire/keys/reads.ts'
import { MAX_NESTING_DEPTH } from '../../src/wire/keys/transaction.ts'
import { DEFAULT_MAX_RESPONSE_BYTES } from '../../src/wire/commands/transaction.ts'
import { TEMP_SUFFIX } from '../../src/storage/node-disk.ts'
import { LiveCluster } from '../support/live-cluster.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { until } from '../support/until.ts'

const PAGE = new URL('../../docs/configuration.md', import.meta.url)

/** The lines of the table under a heading. */
function tableUnder(heading: string, page = 'configuration.md'): string[] {
  const section = readFileSync(new URL(page, PAGE), 'utf8')
    .split(/^##? /m)
    .find((part) => part.startsWith(`${heading}\n`))
  assert.ok(section, `docs/${page} has no section "${heading}"`)
  return section.split('\n').filter((line) => line.startsWith('|'))
}

function cellsOf(table: readonly string[]): string[][] {
  return table.map((line) =>
    line
      .slice(1, -1)
      .split('|')
      .map((cell) => cell.trim()),
  )
}

function size(bytes: number): string {
  const [unit, name] = bytes >= 2 ** 20 ? [2 ** 20, 'MiB'] : [2 ** 10, 'KiB']
  return `${bytes / unit} ${name}`
}

const count = (number: number): string => number.toLocaleString('en-US')

// UPDATE_GOLDEN=1 npm test -- test/docs/configuration writes the table of settings; `npm run fix` aligns it.
describe('the reference for nodes', () => {
  it('has a table of all settings that matches the code', () => {
    const rows = SETTING_KEYS.map((key) => {
      const flag = flagOf(key)
      const { description, defaultText } = SETTINGS[key]
      const shown =
        defaultText.includes('`') || defaultText.includes(' ') ? defaultText : `\`${defaultText}\``
      return [`\`--${flag}\``, `\`${environmentName(flag)}\``, `\`${key}\``, shown, description]
    })
    const table = tableUnder('Settings')
    if (process.env['UPDATE_GOLDEN'] === '1') {
      const lines = [...table.slice(0, 2), ...rows.map((row) => `| ${row.join(' | ')} |`)]
      writeFileSync(
        PAGE,
        readFileSync(PAGE, 'utf8').replace(table.join('\n'), () => lines.join('\n')),
      )
      return
    }
    const [head, , ...shown] = cellsOf(table)
    assert.deepEqual(head, ['Flag', 'Environment', 'File', 'Default', 'Meaning'])
    assert.deepEqual(shown, rows)
  })

  it('lists the limits in the code', () => {
    /** The default of a setting, and how to change it. */
    const setting = (key: SettingKey, max: string): [string, string] => {
      const { defaultValue, parse } = SETTINGS[key]
      assert.ok(parse(max.replace(' ', '')))
      assert.throws(() => parse(`${Number.parseInt(max) * 2 ** 20 + 1}`))
      return [size(defaultValue as number), `\`--${flagOf(key)}\`, up to ${max}`]
    }
    const limits: [what: RegExp, limit: string, change?: string][] = [
      [/^key$/, ...setting('maxKeyBytes', '1 MiB')],
      [/^value$/, ...setting('maxValueBytes', '12 MiB')],
      [/^request,/, ...setting('maxRequestBytes', '13 MiB')],
      [/^keys per read/, count(MAX_REQUEST_ITEMS)],
      [/^keys compared by a transaction/, `${count(MAX_COMPARED_KEYS)}, or ${size(MAX_COMPARED_BYTES)}`],
      [/^transaction response/, `${count(DEFAULT_MAX_RESPONSE_BYTES / 1024)} KiB`],
      [/^nested transactions/, `${MAX_NESTING_DEPTH} levels`],
      [/in the etcd API/, count(SETTINGS.maxTxnOps.defaultValue!), '`--max-txn-ops`, up to 10,000'],
      [/^fast write/, size(MAX_FAST_BYTES)],
      [/^writes in flight/, count(ClientSession.WINDOW)],
      [/^clients that write/, `${count(KV_LIMITS.maxSessions)} sessions`],
      [/^request headers/, size(CONNECTION_LIMITS.headerBytes)],
      [/^client connections/, count(SETTINGS.maxConnections.defaultValue!), '`--max-connections`'],
      [/^leases/, count(KV_LIMITS.maxLeases)],
      [/^users and roles/, size(MAX_ACCESS_CONTROL_BYTES)],
      [/token/, `${MAX_TOKEN_SECONDS / 86_400} days`],
      [/^concurrent backups/, `${MAX_CONCURRENT_BACKUPS} per node`],
      // Cells have 32-bit addresses, in units of 8 bytes.
      [/^in-memory key index/, `${(2 ** 32 * 8) / 2 ** 30} GiB`],
    ]
    const rows = cellsOf(tableUnder('Limits', 'limits.md')).slice(2)
    assert.equal(rows.length, limits.length)
    for (const [index, [what, limit, change = '']] of limits.entries()) {
      const [shownWhat, shownLimit, shownChange] = rows[index]!
      assert.match(shownWhat!, what)
      assert.ok(
        new RegExp(`^${limit}(?![\\w.])`).test(shownLimit!),
        `${shownWhat}: ${limit}, not ${shownLimit}`,
      )
      assert.equal(shownChange, change)
    }
  })

  it('lists everything in a data directory', async () => {
    const dir = temporaryDirectory()
    await using cluster = await LiveCluster.start(dir, 1, 'directory')
    assert.equal(cluster.nodes.length, 1)
    const named = cellsOf(tableUnder('The data directory', 'formats.md')).flatMap(([names]) =>
      Array.from(names!.matchAll(/`([^`/]+)\/?`/g), ([, name]) => name),
    )
    const names = await until('the node to finish replacing its files', () => {
      const all = readdirSync(join(dir, 'n1'))
      return !all.some((name) => name.endsWith(TEMP_SUFFIX)) && all
    })
    const found = names.map((name) => name.replace(/^state-\d+$/, 'state-N'))
    assert.ok(found.length > 4)
    assert.deepEqual(
      found.filter((name) => !named.includes(name)),
      [],
    )
  })
})
