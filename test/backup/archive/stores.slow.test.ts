import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { createHash, randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { closeSync, openSync, readdirSync, statSync, utimesSync, writeFileSync } from 'node:fs'
import { createServer, type RequestListener } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { describe, it, type TestContext } from 'node:test'
import { inspect } from 'node:util'
import type { ObjectStore } from '../../../src/backup/archive/stores/object-store.ts'
import { openStore } from '../../../src/backup/archive/stores/open.ts'
import type { S3Options } from '../../../src/backup/archive/stores/s3-bucket.ts'
import { partBytes } from '../../../src/backup/archive/stores/s3-store.ts'
import { listAll } from '../../../src/backup/archive/stores/s3-listing.ts'
import { systemClock, type Clock } from '../../../src/common/clock.ts'
import { needs } from '../../support/needs.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { STORE_CONTRACT } from './store-contract.ts'

const KEYS = {
  AWS_ACCESS_KEY_ID: 'hush-id',
  AWS_SECRET_ACCESS_KEY: 'hush-key',
  AWS_SESSION_TOKEN: 'hush-token',
}

const NO_CLOUD = { AWS_EC2_METADATA_DISABLED: 'true', AWS_ENDPOINT_URL: 'http://127.0.0.1:1' }

/** Expects an error that leaks no secrets. */
function refused(attempt: Promise<unknown>, code: string, message: RegExp): Promise<void> {
  return assert.rejects(attempt, (error: NodeJS.ErrnoException) => {
    assert.match(error.message, message)
    assert.doesNotMatch(inspect(error), /hush/)
    return error.code === code
  })
}

describe('a directory as an object store', () => {
  for (const [name, check] of Object.entries(STORE_CONTRACT))
    it(name, async () => check(await openStore(join(temporaryDirectory(), 'new'))))

  it(
    'does not exhaust the thread pool while it hangs, however often it is opened',
    needs('posix'),
    async () => {
      const folder = temporaryDirectory()
      // Opening a pipe without a writer blocks a thread, like a hung network share.
      execFileSync('mkfifo', [join(folder, 'pipe')])
      const stuck = (await openStore(folder)).get('pipe')[Symbol.asyncIterator]()
      const first = stuck.next()
      for (let term = 0; term < 8; term++) {
        const deposed = new AbortController()
        const read = buffer((await openStore(folder, { signal: deposed.signal })).get('pipe'))
        deposed.abort()
        await assert.rejects(read, { name: 'AbortError' })
      }
      const later = (await openStore(folder)).directories()
      await (await openStore(temporaryDirectory())).put('elsewhere', [])

      const writer = openSync(join(folder, 'pipe'), 'r+')
      writeFileSync(writer, 'back')
      assert.deepEqual((await first).value, Buffer.from('back'))
      assert.deepEqual(await later, [])
      closeSync(writer)
      await stuck.return?.()
    },
  )

  it('is private, and removes old leftovers from a crash', needs('posix'), async () => {
    const store = await openStore(temporaryDirectory())
    await store.put('a/b', [])
    assert.deepEqual(
      ['a', 'a/b'].map((name) => statSync(join(store.location, name)).mode & 0o077),
      [0, 0],
    )
    const unfinished = join(store.location, 'a', '.unfinished')
    const [old, growing] = [randomUUID(), randomUUID()]
    for (const name of [old, growing]) writeFileSync(join(unfinished, name), '')
    utimesSync(join(unfinished, old), 1, 1)
    await store.put('a/c', [])
    assert.deepEqual(readdirSync(unfinished), [growing])
    await refused(store.put('a/b/c', []), 'INVALID_ARGUMENT', /Part of the path is a file/)
  })
})

describe('S3 as an object store', () => {
  async function storeAt(
    t: TestContext,
    answer: RequestListener,
    options: S3Options = {},
    location = 's3://bucket/path',
  ): Promise<ObjectStore> {
    const server = createServer((request, response) =>
      request.resume().on('end', () => answer(request, response)),
    )
    await once(server.listen(0, '127.0.0.1'), 'listening')
    t.after(() => server.close().closeAllConnections())
    const endpoint = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
    const env = { ...NO_CLOUD, ...KEYS, ...options.env, AWS_ENDPOINT_URL: endpoint }
    const clock: Clock = { ...systemClock(), after: (_, run) => systemClock().after(0, run) }
    return openStore(location, { clock, ...options, env })
  }

  it('retries after a busy server and a broken response', async (t) => {
    const tokens: unknown[] = []
    const store = await storeAt(t, (request, response) => {
      tokens.push(request.headers['x-amz-security-token'])
      if (tokens.length === 1) response.writeHead(503).end()
      else if (tokens.length === 2) response.write('wh', () => response.destroy())
      else response.end('whole')
    })
    assert.equal(String(await buffer(store.get('a'))), 'whole')
    assert.deepEqual(tokens, Array(3).fill(KEYS.AWS_SESSION_TOKEN))
  })

  it('gives up on an unresponsive server, and when aborted', async (t) => {
    await refused(
      (await storeAt(t, () => {}, { idleTimeoutMs: 5 })).list(''),
      'UNAVAILABLE',
      /no activity for 5 ms/,
    )
    const stop = new AbortController()
    await refused(
      (await storeAt(t, () => stop.abort(), { signal: stop.signal })).list(''),
      'ABORTED',
      /canceled/,
    )
  })

  it('waits longer for the completion of an upload than for other requests', async (t) => {
    const respond: RequestListener = (request, response) => {
      if (request.url!.includes('?uploads'))
        response.end('<InitiateMultipartUploadResult><UploadId>07</UploadId></InitiateMultipartUploadResult>')
      else if (request.method === 'PUT') response.end()
      else
        setTimeout(
          () => response.end('<CompleteMultipartUploadResult><Key/></CompleteMultipartUploadResult>'),
          600,
        )
    }
    await (await storeAt(t, respond, { idleTimeoutMs: 400 })).put('a', [Buffer.alloc(9_000_000)])
  })

  it('aborts an upload whose completion fails with status 200', async (t) => {
    let last = ''
    const store = await storeAt(t, ({ method, url }, response) => {
      last = `${method} ${url}`
      if (last.includes('?uploads'))
        response.end('<InitiateMultipartUploadResult><UploadId>07</UploadId></InitiateMultipartUploadResult>')
      else response.end(method === 'POST' ? '<Error><Code>InternalError</Code></Error>' : '')
    })
    await refused(store.put('a', [Buffer.alloc(9_000_000)]), 'UNAVAILABLE', /InternalError/)
    assert.equal(last, 'DELETE /bucket/path/a?uploadId=07')
  })

  it('sends a checksum with all data, and the KMS key with the start of each object', async (t) => {
    const seen: unknown[] = []
    const respond: RequestListener = ({ method, url, headers }, response) => {
      seen.push([method, headers['content-md5'], headers['x-amz-server-side-encryption-aws-kms-key-id']])
      const root = url!.includes('?uploads')
        ? 'InitiateMultipartUploadResult'
        : 'CompleteMultipartUploadResult'
      response.end(`<${root}><UploadId>1</UploadId></${root}>`)
    }
    const store = await storeAt(t, respond, { env: { AWS_S3_SSE_KMS_KEY_ID: 'alias/a' } })
    const data = Buffer.alloc(partBytes(0) + 5, 'abcdefg')
    const md5 = (start: number, end?: number) =>
      createHash('md5').update(data.subarray(start, end)).digest('base64')
    await store.put('small', [data.subarray(0, 3)])
    await store.put('large', [data.subarray(0, 3), data.subarray(3)])
    assert.deepEqual(seen, [
      ['PUT', md5(0, 3), 'alias/a'],
      ['POST', undefined, 'alias/a'],
      ['PUT', md5(0, -5), undefined],
      ['PUT', md5(-5), undefined],
      ['POST', undefined, undefined],
    ])
  })

  it('uploads equal parts that are large enough for the estimated size', async (t) => {
    const sizes: number[] = []
    const store = await storeAt(t, ({ method, url, headers }, response) => {
      if (method === 'PUT') sizes.push(Number(headers['content-length']) / 2 ** 20)
      const root = url!.includes('uploads')
        ? 'InitiateMultipartUploadResult'
        : 'CompleteMultipartUploadResult'
      response.end(`<${root}><UploadId>1</UploadId></${root}>`)
    })
    await store.put('large', [Buffer.alloc(19 * 2 ** 20)], 40 * 2 ** 30)
    assert.deepEqual(sizes, [9, 9, 1])
    assert.ok(partBytes(2 ** 40) * 10_000 >= 2 ** 41)
  })

  for (const status of [200, 403]) {
    it(`overlaps the parts of an upload, and heeds a late status ${status}`, async (t) => {
      const arrived = new Map<string | null, () => void>()
      let last: string | undefined
      const respond: RequestListener = ({ method, url }, response) => {
        last = method
        const part = new URL(url!, 'http://localhost').searchParams.get('partNumber')
        const root = url!.includes('?uploads')
          ? 'InitiateMultipartUploadResult'
          : 'CompleteMultipartUploadResult'
        if (part === '2' && !arrived.has('3'))
          return arrived.set(part, () => response.writeHead(status).end())
        arrived.set(part, () => {})
        response.writeHead(part === '2' ? status : 200).end(`<${root}><UploadId>1</UploadId></${root}>`)
        if (part === '3') arrived.get('2')?.()
        return undefined
      }
      const store = await storeAt(t, respond, { uploadBytes: 2 * partBytes(0) })
      const upload = store.put('a', [Buffer.alloc(2 * partBytes(0) + 1)])
      await (status === 200 ? upload : refused(upload, 'PERMISSION_DENIED', /403/))
      assert.equal(last, status === 200 ? 'POST' : 'DELETE')
    })
  }

  for (const ranges of ['honors', 'shortens', 'ignores']) {
    it(`downloads parts concurrently, in order, from a server that ${ranges} ranges`, async (t) => {
      const data = Buffer.alloc(2 * partBytes(0) + 5, 'abcdefg')
      let onLastPart = (): void => {}
      const lastPart = new Promise<void>((resolve) => (onLastPart = resolve))
      const respond: RequestListener = ({ headers }, response) => {
        if (ranges === 'ignores') return void response.end(data)
        const [from = 0, to = 0] = headers.range!.match(/\d+/g)!.map(Number)
        const end = Math.min(to + 1, data.length, ranges === 'shortens' ? from + 5e6 : Infinity)
        response.writeHead(206, { 'content-range': `bytes ${from}-${end - 1}/${data.length}` })
        const send = () => response.end(data.subarray(from, end))
        if (from === partBytes(0)) void lastPart.then(send)
        else send()
        if (end === data.length) onLastPart()
      }
      const store = await storeAt(t, respond, { downloadBytes: 2 * partBytes(0) })
      assert.ok(data.equals(await buffer(store.get('a'))))
    })
  }

  it('explains how to fix a refused request', async (t) => {
    const error = (code: string, message = 'hush') =>
      `<Error><Code>${code}</Code><Message>${message}</Message></Error>`
    for (const [status, body, code, advice] of [
      [404, '<Error><Code>NoSuchBucket</Code></Error>', 'INVALID_ARGUMENT', /Create the bucket/],
      [
        403,
        '<Error><Code>AccessDenied</Code><Message>hush-id</Message></Error>',
        'PERMISSION_DENIED',
        /credentials/,
      ],
      [400, '<Error><Region>eu-west-1</Region></Error>', 'INVALID_ARGUMENT', /AWS_REGION to eu-west-1/],
      [403, error('QuotaExceeded'), 'INVALID_ARGUMENT', /over its quota/],
      [507, error('XMinioStorageFull'), 'INVALID_ARGUMENT', /is full/],
      [403, error('InvalidObjectState'), 'INVALID_ARGUMENT', /archival storage class/],
      [400, error('KMS.DisabledException'), 'PERMISSION_DENIED', /KMS key/],
      [404, error('kms:KeyNotFound'), 'PERMISSION_DENIED', /kms:KeyNotFound.*KMS key/],
      [403, error('AccessDenied', 'hush may not kms:Decrypt'), 'PERMISSION_DENIED', /KMS key/],
      [400, error('KMS.ThrottlingException'), 'UNAVAILABLE', /Try again/],
      [409, error('OperationAborted'), 'UNAVAILABLE', /Try again/],
      [301, error('PermanentRedirect'), 'INVALID_ARGUMENT', /redirects/],
      [400, error('ExpiredToken'), 'PERMISSION_DENIED', /have expired/],
      [403, error('SecondLevelDomainForbidden'), 'INVALID_ARGUMENT', /ADDRESSING_STYLE/],
      [200, '<html>Welcome', 'INVALID_ARGUMENT', /did not return a valid S3 response/],
    ] as const) {
      const store = await storeAt(t, (_, response) => response.writeHead(status).end(body))
      await refused(store.list(''), code, advice)
    }
  })

  describe('listings', () => {
    const page = (isTruncated: boolean | string, ...parts: string[]) =>
      `<ListBucketResult>\n <IsTruncated>${isTruncated}</IsTruncated>\n ${parts.join('\n')}</ListBucketResult>`
    const object = (key: string) => `<Contents><Key>${key}</Key><Size>1</Size></Contents>`
    const folder = (prefix: string) => `<CommonPrefixes><Prefix>${prefix}</Prefix></CommonPrefixes>`
    const token = (text: string) => `<NextContinuationToken>${text}</NextContinuationToken>`
    const marker = (text: string) => `<NextMarker>${text}</NextMarker>`

    /** A store that serves these pages by token or marker, and an empty last page for any other. */
    function storeWith(t: TestContext, pages: Record<string, string>, location?: string) {
      const respond: RequestListener = ({ url }, response) => {
        const query = new URL(url!, 'http://localhost').searchParams
        const cursor = query.get(query.has('list-type') ? 'continuation-token' : 'marker')
        response.end(pages[cursor ?? ''] ?? page(false))
      }
      return storeAt(t, respond, {}, location)
    }
    const namesIn = async (store: ObjectStore) => (await store.list('')).map(({ name }) => name)

    it('decodes character references in tokens, keys and prefixes', async (t) => {
      const store = await storeWith(t, {
        '': page(true, token(' it&#39;s&#x2B;&amp;#39;'), object('path/a&#39;b'), folder('path/c&#x27;d/')),
        " it's+&#39;": page(true, token('after an empty page')),
        'after an empty page': page(false, object('path/e&amp;f+%C3%A4')),
      })
      assert.deepEqual(await namesIn(store), ["a'b", 'e&f ä'])
      assert.deepEqual(await store.directories(), ["c'd"])
    })

    it('continues with markers if the store gives no token, whether or not it encodes keys', async (t) => {
      for (const path of ['a%2Bb+c', 'a+b c']) {
        const pages = {
          '': page(true, marker(`${path}/2`), object(`${path}/1`)),
          'a+b c/2': page(true, object(`${path}/3`), folder(`${path}/4/`)),
          'a+b c/4/': page(false, object(`${path}/5`), folder(`${path}/4/`)),
        }
        const store = await storeWith(t, pages, 's3://bucket/a+b c')
        assert.deepEqual([await namesIn(store), await store.directories()], [['1', '3', '5'], ['4']])
      }
    })

    it('follows a token on a page that claims to be the last', async (t) => {
      const pages = {
        '': page(false, token('1'), object('path/a')),
        1: page(false, token('1'), object('path/b')),
      }
      assert.deepEqual(await namesIn(await storeWith(t, pages)), ['a', 'b'])
    })

    const first = object('path/a')
    for (const [what, pages] of Object.entries<Record<string, string>>({
      'is truncated with no way to continue': { '': page(true) },
      'repeats its token': { '': page(true, token('1'), first), 1: page(true, token('1'), first) },
      'ignores the marker': { '': page(true, first), 'path/a': page(true, first) },
      'does not say whether it is truncated': { '': `<ListBucketResult>${first}</ListBucketResult>` },
      'ends early': { '': page(false, first).replace('</ListBucketResult>', '') },
      'has an object without a size': { '': page(false, '<Contents><Key>path/a</Key></Contents>') },
      'is of another path': { '': page(false, object('other/a')) },
    })) {
      it(`rejects a listing that ${what}`, async (t) => {
        await refused((await storeWith(t, pages)).list(''), 'INVALID_ARGUMENT', /may be incomplete/)
      })
    }

    it('rejects a listing whose tokens change without making progress', async () => {
      let count = 0
      const next = () => ({
        IsTruncated: true,
        NextContinuationToken: `${count++}`,
        Contents: [{ Key: 'a', Size: 1 }],
      })
      const listing = listAll('s3://b', '', () => Promise.resolve(next()))
      await refused(listing, 'INVALID_ARGUMENT', /does not advance/)
    })
  })

  it('rejects invalid locations and settings before sending anything', async () => {
    for (const location of [
      '',
      'gs://b',
      's3:/b',
      's3://',
      's3://me:hush@b',
      's3://b/../c',
      's3://b/c?key=hush',
    ])
      await refused(openStore(location, { env: {} }), 'INVALID_ARGUMENT', /s3:\/\/BUCKET\/PATH/)
    const list = async (env: NodeJS.ProcessEnv) =>
      (await openStore('s3://b', { env: { ...NO_CLOUD, ...env } })).list('')
    await refused(list({}), 'PERMISSION_DENIED', /Set AWS_ACCESS_KEY_ID/)
    await refused(list({ ...KEYS, AWS_SESSION_TOKEN: 'hush\nhush' }), 'PERMISSION_DENIED', /line break/)
    await refused(
      list({ ...KEYS, AWS_ENDPOINT_URL: 'http://me:hush@127.0.0.1' }),
      'INVALID_ARGUMENT',
      /without a user/,
    )
  })
})
