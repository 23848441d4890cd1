// Loaded with --import into every node. On SIGUSR2, the node collects its garbage and prints what remains.
process.on('SIGUSR2', () => {
  // The second collection frees the buffers that the first has found unused.
  for (let i = 0; i < 2; i++) globalThis.gc?.()
  const { arrayBuffers, heapUsed } = process.memoryUsage()
  process.stdout.write(`live bytes: ${heapUsed + arrayBuffers}\n`)
})
