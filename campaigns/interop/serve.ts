import { startTestServer } from './server.ts'

// Runs the test service for manual testing: `serve.ts [port [seconds]]`. It exits after that time.
const [port = '0', seconds = '600'] = process.argv.slice(2)
const server = await startTestServer(Number(port))
console.log(`127.0.0.1:${server.port}`)
setTimeout(() => server.stop(), Number(seconds) * 1000)
