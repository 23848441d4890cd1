import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { existsSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { before, describe, it } from 'node:test'
import { gzipSync } from 'node:zlib'
import { encodeEncryptedBase } from '../../../src/backup/archive/base-format.ts'
import { encrypting } from '../../../src/cli/backup/backup-target.ts'
import type { ClusterStatus } from '../../../src/client/admin/status.ts'
import { AGE } from '../../../src/backup/encryption.ts'
import { DIRECTORY_WITHOUT_SEGMENTS } from '../../../src/storage/identity.ts'
import { recorded } from '../../recorded/recording.ts'
import { needs, program } from '../../support/needs.ts'
import { smallCopy } from '../../support/small-backup.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { zipOf } from '../../support/zip.ts'
import { balsa, balsaIn } from '../support/balsa.ts'
import { type FakeOptions, fakeWorld } from '../support/fake-context.ts'

/** Small enough to be mistaken for a key file. */
const backup = recorded(DIRECTORY_WITHOUT_SEGMENTS, 'backup')
const dir = temporaryDirectory()
let files = 0

function fileWith(content: string | Uint8Array): string {
  const path = join(dir, `file-${files++}`)
  writeFileSync(path, content)
  return path
}

async function keygen(name: string) {
  const file = join(dir, name)
  const { exitCode, text, errors } = await balsa('keygen', file)
  assert.equal(exitCode, 0, errors)
  return { file, recipient: text.trim(), secret: readFileSync(file, 'utf8').trim().split('\n').at(-1)! }
}

const [key, other] = [await keygen('key'), await keygen('other')]
const encrypt = (bytes: Uint8Array) => buffer(AGE.encrypt([key.recipient], [bytes]))
const run = (options: FakeOptions, ...args: string[]) => balsaIn(fakeWorld(options), ...args)

/** Runs `balsa backup` against a node that sends a small backup, without its last `missing` chunks. */
async function backUp(args: string[], missing = 0) {
  const { head, chunks } = await smallCopy()
  const sent = Readable.from(chunks.slice(0, chunks.length - missing))
  return run({ openBackup: async () => ({ head, chunks: sent }) }, 'backup', ...args)
}

/** Runs every command that reads a backup file, and checks that a failure leaves nothing behind. */
async function assertReads(content: Uint8Array, flags: string[], expected: number, message = /^/) {
  const [file, out] = [fileWith(content), temporaryDirectory()]
  for (const args of [
    ['backup', 'verify', file],
    ['backup', join(out, 'etcd.db'), '--format', 'etcd', '--from', file],
    ['restore', file, '--dir', join(out, 'restored'), '--nodes', '1'],
  ]) {
    const { exitCode, errors } = await balsa(...args, ...flags)
    assert.equal(exitCode, expected, errors)
    assert.match(errors, message)
  }
  assert.deepEqual(readdirSync(out), expected === 0 ? ['etcd.db', 'restored'] : [])
}

describe('balsa keygen', () => {
  it(
    'writes a private file, never overwrites it, and prints its public key again',
    needs('posix'),
    async () => {
      assert.equal(statSync(key.file).mode & 0o777, 0o600)
      assert.equal((await balsa('keygen', key.file)).exitCode, 2)
      assert.equal((await balsa('keygen', '--public', key.file)).text, `${key.recipient}\n`)
    },
  )
})

describe('balsa backup --encrypt-to', () => {
  it('writes a file or standard output that each of the keys decrypts', async () => {
    const file = join(dir, 'nightly.age')
    const flags = ['--encrypt-to', key.recipient, '--encrypt-to', fileWith(`# Ada\r\n${other.recipient}\r\n`)]
    const { text } = await backUp([file, '--json', ...flags])
    const { recipients } = JSON.parse(text) as { recipients: string[] }
    assert.deepEqual(recipients, [key.recipient, other.recipient].sort())
    for (const stdin of [readFileSync(file), (await backUp(['-', ...flags])).bytes]) {
      assert.ok(!stdin.includes('balsa backup'))
      for (const identity of [key.file, other.file])
        assert.match(
          (await run({ stdin }, 'backup', 'verify', '-', '--identity', identity)).text,
          /is intact/,
        )
    }
  })

  it('still verifies what the node sends', async () => {
    const out = temporaryDirectory()
    const { errors } = await backUp([join(out, 'nightly.age'), '--encrypt-to', key.recipient], 1)
    assert.match(errors, /damaged or incomplete/)
    assert.deepEqual(readdirSync(out), [])
  })

  it('reports a failed write instead of waiting', async () => {
    const failure = new Error('disk full')
    const idle = async () => {}
    const full = {
      isStandardOutput: false,
      write: () => Promise.reject(failure),
      finish: idle,
      abandon: idle,
    }
    const target = encrypting(full, [key.recipient])
    await assert.rejects(async () => {
      for (;;) await target.write(new Uint8Array(1024 * 1024))
    }, failure)
    await target.abandon()
  })

  it('refuses anything but public keys, without quoting a secret', async () => {
    const file = join(dir, 'refused.age')
    for (const [value, message] of [
      ['', /is empty/],
      [fileWith('# nobody\n'), /contains no public key/],
      [key.secret, /but got a private key/],
      [key.file, /line 3: expected a public key/],
      [key.recipient.slice(0, -1), /mistyped or incomplete/],
      ['ssh-ed25519 AAAAC3NzaC1lZDI1NTE5 ada@example.org', /SSH/],
      [`age1yubikey1${'q'.repeat(59)}`, /plugin/],
      [join(dir, 'missing'), /cannot be read/],
    ] as const) {
      const { exitCode, errors } = await backUp([file, '--encrypt-to', value])
      assert.equal(exitCode, 2, errors)
      assert.match(errors, message)
      assert.ok(!errors.includes(key.secret.slice(20)))
    }
    assert.equal((await backUp([file, '--encrypt-to', key.recipient, '--format', 'etcd'])).exitCode, 2)
    assert.ok(!existsSync(file))
  })
})

describe('--identity', () => {
  let sealed: Buffer
  before(async () => {
    sealed = await encrypt(backup)
  })
  const verify = (options: FakeOptions, ...flags: string[]) =>
    run(options, 'backup', 'verify', fileWith(sealed), ...flags)

  it('decrypts for every command', () =>
    assertReads(sealed, ['--identity', other.file, '--identity', key.file], 0))

  it('is named if it is missing or wrong', async () => {
    await assertReads(sealed, [], 2, /is encrypted: specify its private key with --identity/)
    await assertReads(sealed, ['--identity', other.file], 2, /wrong key/)
  })

  it('reports truncated or altered ciphertext as damage', async () => {
    const altered = Buffer.from(sealed)
    altered[altered.length - 20] = altered.at(-20)! ^ 1
    for (const content of [sealed.subarray(0, -1), sealed.subarray(0, 50), altered])
      await assertReads(content, ['--identity', key.file], 4, /damaged/)
  })

  it('reads backups that were compressed before or after encryption, or armored', async () => {
    const lines = sealed.toString('base64').replace(/.{64}/g, '$&\r\n')
    const armor = `-----BEGIN AGE ENCRYPTED FILE-----\r\n${lines}\r\n-----END AGE ENCRYPTED FILE-----\r\n`
    const inPieces = Readable.from(armor.match(/.{1,7}/gs)!.map((piece) => Buffer.from(piece)))
    for (const [stdin, expected] of [
      [await encrypt(gzipSync(backup)), 0],
      [zipOf({ sealed }), 0],
      [inPieces, 0],
      [Buffer.from(`\ufeff${armor}`, 'utf16le'), 0],
      [armor.slice(0, -60), 4],
    ] as const) {
      const { exitCode, errors } = await run({ stdin }, 'backup', 'verify', '-', '--identity', key.file)
      assert.equal(exitCode, expected, errors)
    }
  })

  it('reads an encrypted base that was copied out of an archive', async () => {
    const summary = { cluster: '', events: 0, featureLevel: 9, keyChanges: 0, recipients: [key.recipient] }
    const base = await buffer(encodeEncryptedBase(summary, [await encrypt(gzipSync(backup))]))
    await assertReads(base, ['--identity', key.file], 0)
    await assertReads(base, ['--identity', other.file], 2, /wrong key/)
  })

  it('reads key files as people save them, standard input and BALSA_IDENTITY', async () => {
    const text = `Public key: ${key.recipient}\r\n# old\r\n${other.secret}\r\n\r\n  ${key.secret} # new`
    for (const { exitCode, errors } of [
      await verify({}, '--identity', fileWith(`\ufeff${text}`)),
      await verify({}, '--identity', fileWith(Buffer.from(`\ufeff${text}`, 'utf16le'))),
      await verify({ stdin: text }, '--identity', '-'),
      await verify({ env: { BALSA_IDENTITY: key.file } }),
      await verify({ env: { BALSA_IDENTITY: text } }),
      await verify({ env: { BALSA_IDENTITY: other.file } }, '--identity', key.file),
    ])
      assert.equal(exitCode, 0, errors)
  })

  it('refuses anything but private keys, without quoting a secret', async () => {
    for (const [value, message] of [
      [key.secret, /not the private key itself/],
      [key.recipient, /but got a public key/],
      [fileWith(key.recipient), /line 1: expected a private key/],
      [fileWith(key.secret.slice(0, -1)), /mistyped or incomplete/],
      [fileWith(`key = ${key.secret}`), /not an age private key/],
      [fileWith('-----BEGIN OPENSSH PRIVATE KEY-----\n'), /SSH/],
      [fileWith('AGE-PLUGIN-YUBIKEY-1QQQ\n'), /plugin/],
      [fileWith(sealed), /passphrase-protected/],
      [fileWith(''), /contains no private key/],
    ] as const) {
      const { exitCode, errors } = await verify({}, '--identity', value)
      assert.equal(exitCode, 2, errors)
      assert.match(errors, message)
      assert.ok(!errors.includes(key.secret.slice(20, -1)))
    }
    assert.match((await balsa('backup', 'verify', '-', '--identity', '-')).errors, /cannot both come from/)
  })
})

describe('balsa archive start --encrypt-to', () => {
  const start = ['archive', 'start', dir, '--endpoints', '127.0.0.1:1', '--encrypt-to', key.recipient]

  it('sends nothing to a cluster that would ignore the keys', async () => {
    const status = { leader: 'n1', nodes: [{ featureLevel: 8 }] } as unknown as ClusterStatus
    const { exitCode, errors } = await run({ methods: { status: async () => status } }, ...start)
    assert.equal(exitCode, 3)
    assert.match(
      errors,
      /requires feature level 9, but the cluster is at level 8: its nodes run an older release/,
    )
    assert.match(errors, /Upgrade all nodes first/)
  })

  it('has a status with the endpoint, the credentials and the keys', async () => {
    const archive = {
      ...{ location: 's3://bucket/path', folder: 'f', lagMs: 5000, keepMs: 60_000, revision: 1, behindMs: 0 },
      ...{ baseAtMs: 1, error: '', warning: '' },
      ...{ endpoint: 'http://127.0.0.1:1', credentials: 'profile backup', recipients: [key.recipient] },
    }
    const status = {
      leader: 'n1',
      nodes: [{ id: 'n1', role: 'leader', archive }],
    } as unknown as ClusterStatus
    const { text } = await run({ methods: { status: async () => status } }, 'archive', 'status')
    assert.deepEqual(text.split('\n').slice(2, -1), [
      'Endpoint: http://127.0.0.1:1',
      'Credentials: profile backup',
      `Encrypted to: ${key.recipient}`,
    ])
  })

  it('conflicts with --no-encryption', async () => {
    assert.equal((await run({}, ...start, '--no-encryption')).exitCode, 2)
  })
})

describe('the age program', needs(program('age')), () => {
  it("decrypts Balsa's backup with Balsa's key", async () => {
    const { bytes } = await backUp(['-', '--encrypt-to', key.recipient])
    const stdin = execFileSync('age', ['--decrypt', '--identity', key.file], { input: bytes })
    assert.match((await run({ stdin }, 'backup', 'verify', '-')).text, /is intact/)
  })

  it('encrypts backups that Balsa reads, with its own key', async () => {
    const identity = fileWith(execFileSync('age-keygen', { stdio: 'pipe' }))
    const recipient = (await balsa('keygen', '--public', identity)).text.trim()
    for (const flags of [[], ['--armor']]) {
      const stdin = execFileSync('age', ['--recipient', recipient, ...flags], { input: backup })
      assert.match((await run({ stdin }, 'backup', 'verify', '-', '--identity', identity)).text, /is intact/)
    }
  })
})
