import { setMaxListeners } from 'node:events'
import { posix } from 'node:path'
import { InvalidArgumentError } from '../../../common/errors.ts'
import { MissingObjectError, type Content, type ObjectStore, type StoredObject } from './object-store.ts'
import { parseDocument, S3Bucket, type S3Options, type S3Response } from './s3-bucket.ts'
import { listAll, type Listing, type Page } from './s3-listing.ts'
import { MIB } from '../../../common/units.ts'
import { pipelined } from './pipelined.ts'

/** Objects are transferred in parts of this size, which bounds memory use and the work lost when a connection drops. */
const PART_BYTES = 8 * MIB
/** S3's limit for one object. */
const MAX_PARTS = 10_000

/** Stores objects under a path in a bucket on S3 or an S3-compatible service. */
export class S3Store implements ObjectStore {
  readonly location: string
  readonly concurrency = 16
  readonly #bucket: S3Bucket
  readonly #uploadBytes: number
  readonly #downloadBytes: number
  /** Empty, or ends in a slash. */
  readonly #prefix: string

  constructor(location: string, options: S3Options) {
    const [bucket = '', ...rest] = location.slice('s3://'.length).split('/')
    const path = rest.filter((name) => name !== '')
    if (!/^[a-z\d][\w.-]*$/i.test(bucket) || path.some((name) => /^\.\.?$|[?\p{Cc}]/u.test(name))) {
      throw new InvalidArgumentError(
        'Specify the archive as s3://BUCKET/PATH. Set the server in AWS_ENDPOINT_URL, ' +
          'and the credentials in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.',
      )
    }
    this.location = `s3://${[bucket, ...path].join('/')}`
    this.#bucket = new S3Bucket(bucket, options)
    this.#uploadBytes = options.uploadBytes ?? 0
    this.#downloadBytes = options.downloadBytes ?? 0
    // Each request in flight listens to the signal.
    if (options.signal) setMaxListeners(4 * this.concurrency, options.signal)
    this.#prefix = path.map((name) => `${name}/`).join('')
  }

  async put(name: string, content: Content, estimatedBytes = 0): Promise<void> {
    const key = this.#prefix + name
    const parts: string[] = []
    let uploadId = ''
    const send = async ({ number, body, isLast }: Part): Promise<string> => {
      if (number === 1 && isLast) {
        await this.#bucket.send('PUT', key, { body, createsObject: true })
        return ''
      }
      if (number > MAX_PARTS)
        throw new InvalidArgumentError(`${this.location}/${name} is too large to upload.`)
      // The first part is sent alone.
      if (number === 1) uploadId = await this.#startUpload(key)
      const query = { partNumber: String(number), uploadId }
      const { headers } = await this.#bucket.send('PUT', key, { query, body })
      return `<Part><PartNumber>${number}</PartNumber><ETag>${headers.etag}</ETag></Part>`
    }
    try {
      const size = partBytes(estimatedBytes)
      for await (const part of pipelined(partsOf(content, size), this.#uploadBytes / size, send))
        parts.push(part)
      if (parts.length === 1) return
      const body = Buffer.from(`<CompleteMultipartUpload>${parts.join('')}</CompleteMultipartUpload>`)
      const headers = { 'content-type': 'application/xml' }
      this.#document(
        await this.#bucket.send('POST', key, { query: { uploadId }, headers, body, isSlow: true }),
        'CompleteMultipartUploadResult',
      )
    } catch (error) {
      // Uploaded parts are billed until the upload is aborted.
      if (uploadId) await this.#bucket.send('DELETE', key, { query: { uploadId } }).catch(() => {})
      throw error
    }
  }

  async *get(name: string): AsyncGenerator<Uint8Array> {
    // The first response has the size, and is awaited before any other request is sent.
    let size = Infinity
    function* offsets(): Generator<number> {
      for (let offset = 0; offset < size; offset += PART_BYTES) yield offset
    }
    const readPart = async (start: number): Promise<Buffer[]> => {
      const chunks: Buffer[] = []
      // A server may return less than the range, or ignore it and return everything.
      for (let offset = start; offset < Math.min(size, start + PART_BYTES);) {
        const { code, headers, body } = await this.#bucket.send('GET', this.#prefix + name, {
          headers: { range: `bytes=${offset}-${start + PART_BYTES - 1}` },
          expected: ['NoSuchKey', 'InvalidRange'],
        })
        if (code === 'NoSuchKey') throw new MissingObjectError(this, name)
        if (code === 'InvalidRange' || body.length === 0) {
          size = Math.min(size, offset)
          break
        }
        chunks.push(body)
        offset += body.length
        const total = Number(headers['content-range']?.split('/')[1] ?? 0)
        size = body.length < total ? total : 0
      }
      return chunks
    }
    for await (const chunks of pipelined(offsets(), this.#downloadBytes / PART_BYTES, readPart)) yield* chunks
  }

  async list(dir: string): Promise<StoredObject[]> {
    const { objects } = await this.#list(dir)
    return Array.from(objects, ([key, bytes]) => ({ name: posix.join(dir, posix.basename(key)), bytes }))
  }

  async directories(): Promise<string[]> {
    const { prefixes } = await this.#list('')
    return Array.from(prefixes, (prefix) => posix.basename(prefix))
  }

  async delete(name: string): Promise<void> {
    await this.#bucket.send('DELETE', this.#prefix + name, { expected: ['NoSuchKey'] })
  }

  describe(): Promise<{ endpoint: string; credentials: string }> {
    return this.#bucket.describe()
  }

  async #startUpload(key: string): Promise<string> {
    const response = await this.#bucket.send('POST', key, { query: { uploads: '' }, createsObject: true })
    return this.#document<{ UploadId: string }>(response, 'InitiateMultipartUploadResult').UploadId!
  }

  #list(dir: string): Promise<Listing> {
    return listAll(this.location, this.#prefix + (dir && `${dir}/`), async (query) => {
      const response = await this.#bucket.send('GET', '', { query })
      // The parser accepts truncated documents.
      const isComplete = response.body.includes('</ListBucketResult>')
      const page = this.#document<Page>(response, 'ListBucketResult')
      return isComplete ? page : {}
    })
  }

  #document<T>({ body }: S3Response, root: string): Partial<T> {
    const document = parseDocument<T>(body, root)
    if (document !== undefined) return document
    throw new InvalidArgumentError(
      `The server for ${this.location} did not return a valid S3 response. Check AWS_ENDPOINT_URL.`,
    )
  }
}

/**
 * The part size for an upload, with room for twice the estimate. It is chosen up front because some stores, such as
 * R2, accept only equal parts.
 */
export function partBytes(estimatedBytes: number): number {
  return Math.max(PART_BYTES, Math.ceil((2 * estimatedBytes) / MAX_PARTS / MIB) * MIB)
}

interface Part {
  readonly number: number
  readonly body: readonly Uint8Array[]
  readonly isLast: boolean
}

/** Splits content into one or more parts, without copying it. */
async function* partsOf(content: Content, size: number): AsyncGenerator<Part> {
  let body: Uint8Array[] = []
  let room = size
  let number = 1
  for await (let chunk of content) {
    while (chunk.length > room) {
      body.push(chunk.subarray(0, room))
      yield { number: number++, body, isLast: false }
      chunk = chunk.subarray(room)
      body = []
      room = size
    }
    body.push(chunk)
    room -= chunk.length
  }
  yield { number, body, isLast: true }
}
