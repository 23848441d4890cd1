import { createHash } from 'node:crypto'
import { gzippedResource, readResource } from '../resources/files.ts'
import type { PlainRequest, PlainResponse } from '../rpc/plain-request.ts'

const FILES = new Map([
  ['/console', { name: 'index.html', type: 'text/html; charset=utf-8' }],
  ['/console/main.js', { name: 'main.js', type: 'text/javascript; charset=utf-8' }],
  ['/console/main.css', { name: 'main.css', type: 'text/css; charset=utf-8' }],
  ['/console/icon.svg', { name: 'icon.svg', type: 'image/svg+xml' }],
])

/**
 * The page may run only its own script, connect only to this node, never parse strings as markup, and never be
 * framed.
 */
const CONTENT_SECURITY_POLICY = [
  "default-src 'none'",
  ...['script', 'style', 'img', 'connect'].map((kind) => `${kind}-src 'self'`),
  ...['base-uri', 'form-action', 'frame-ancestors'].map((directive) => `${directive} 'none'`),
  "require-trusted-types-for 'script'",
].join('; ')

interface Content {
  readonly plain: Buffer
  readonly gzipped: Buffer
  readonly etag: string
}

/** Returns the handler for the console's static files. Each file is decompressed on first request. */
export function fileHandler(): (path: string, request: PlainRequest, response: PlainResponse) => void {
  const contents = new Map<string, Content>()
  return (path, { method, headers }, response) => {
    const sendText = (status: number, text: string, extraHeaders = {}): void => {
      response.writeHead(status, { 'Content-Type': 'text/plain; charset=utf-8', ...extraHeaders })
      response.end(`${text}\n`)
    }
    // All links are relative, so that a proxy can add a path prefix.
    if (path === '/console/') return sendText(302, 'The console is at /console.', { Location: '../console' })
    const file = FILES.get(path)
    if (file === undefined) return sendText(404, 'Not found. The console is at /console.')
    if (method !== 'GET' && method !== 'HEAD')
      return sendText(405, 'Use GET or HEAD.', { Allow: 'GET, HEAD' })
    if (!contents.has(path)) contents.set(path, load(file.name))
    const { plain, gzipped, etag } = contents.get(path)!
    // Browsers revalidate every time, so an upgrade takes effect on the next reload.
    const caching = { ETag: etag, 'Cache-Control': 'no-cache', Vary: 'Accept-Encoding, Origin' }
    if (headers['if-none-match']?.includes(etag)) {
      response.writeHead(304, caching)
      return void response.end()
    }
    const body = /\bgzip\b(?!\s*;\s*q=0(\.0*)?\s*(,|$))/.test(String(headers['accept-encoding']))
      ? gzipped
      : plain
    response.writeHead(200, {
      ...caching,
      ...(body === gzipped && { 'Content-Encoding': 'gzip' }),
      'Content-Type': file.type,
      'Content-Length': body.length,
      'Content-Security-Policy': CONTENT_SECURITY_POLICY,
      'X-Content-Type-Options': 'nosniff',
    })
    response.end(body)
  }
}

function load(name: string): Content {
  const plain = readResource(name)
  const etag = `W/"${createHash('sha256').update(plain).digest('base64url')}"`
  return { plain, gzipped: gzippedResource(name), etag }
}
