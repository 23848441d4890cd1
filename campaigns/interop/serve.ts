import { startTestServer } from './server.ts'

// Serves the test service for clients by hand: `serve.ts [port [seconds]]`. It ends by itself.
const [port = '0', seconds = '600'] = process.argv.slice(2)
const server = await startTestServer(Number(port))
console.log(`127.0.0.1:${server.port}`)
setTimeout(() => server.stop(), Number(seconds) * 1000)
