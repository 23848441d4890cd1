// Under Wine 8, a socket cannot connect once TCP keep-alive is enabled, which is what fetch() does.
process.getBuiltinModule('node:net').Socket.prototype.setKeepAlive = function () {
  return this
}
