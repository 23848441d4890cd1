import assert from 'node:assert/strict'
import { generateKeyPairSync } from 'node:crypto'
import { before, describe, it } from 'node:test'
import { certificatesIn, firstCertificateIn, normalizePem, privateKeyIn } from '../../src/common/pem.ts'
import { Authority } from '../support/tls/authority.ts'

const COMMENTS: Record<string, (pem: string) => string> = {
  'with # on each line': (pem) => pem.replaceAll(/^(?=.)/gm, '# '),
  'with # on its first line': (pem) => `#${pem}`,
  'with an indented ##': (pem) => pem.replaceAll(/^(?=.)/gm, '  ## '),
  'with ;': (pem) => pem.replaceAll(/^(?=.)/gm, ';'),
  'with //': (pem) => pem.replaceAll(/^(?=.)/gm, '// '),
}

const newKey = () =>
  generateKeyPairSync('ed25519').privateKey.export({ type: 'pkcs8', format: 'pem' }).toString()
const newCertificate = async () => String(certificatesIn((await Authority.create()).ca)[0])

describe('a PEM file', () => {
  let retired = ''
  let current = ''
  before(async () => {
    retired = await newCertificate()
    current = await newCertificate()
  })

  for (const [name, commentOut] of Object.entries(COMMENTS))
    it(`loses a block that is commented out ${name}`, () => {
      for (const pem of [commentOut(retired) + current, current + commentOut(retired)]) {
        assert.deepEqual(certificatesIn(pem).map(String), [current])
        assert.equal(String(firstCertificateIn(Buffer.from(pem))), current)
        assert.equal(normalizePem(pem), current)
      }
      const key = newKey()
      assert.equal(privateKeyIn(commentOut(newKey()) + key), key)
    })

  it('keeps blocks that are indented, glued together, or on one line', () => {
    const both = retired + current
    for (const pem of [
      both.replaceAll(/^/gm, '\t'),
      both.replaceAll('\n', '\r\n'),
      both.replaceAll('\n', ' '),
      retired.trim() + current,
      `${retired}\uFEFF${current}`,
      `# Retired\n${retired}\n# Current\n#\n${current}`,
    ]) {
      assert.equal(normalizePem(pem), both)
      assert.equal(certificatesIn(pem).join(''), both)
    }
  })

  it('keeps its only block despite a # before the first line', () => {
    const key = newKey()
    assert.equal(privateKeyIn(`#${key}`), key)
    assert.deepEqual(certificatesIn(`#${current}`).map(String), [current])
  })

  it('yields its first whole key', () => {
    const key = newKey()
    for (const pem of [
      `# Paste from -----BEGIN PRIVATE KEY----- on\n${key}`,
      `${key}# Paste from -----BEGIN RSA PRIVATE KEY----- on\n`,
      key + newKey().slice(0, 50),
      key + newKey(),
      `KEY="${key}"\n${current}`,
    ])
      assert.equal(privateKeyIn(pem), key, pem)
  })

  it('may mention the markers in a comment, if OpenSSL reads it', () => {
    const comment = '# Paste from -----BEGIN CERTIFICATE----- to -----END CERTIFICATE-----\n'
    assert.equal(normalizePem(comment + current), current)
  })
})
