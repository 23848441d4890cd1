// Our own code, but it needs another version of protobufjs than proto-loader, and only reflection uses it.
export { FileDescriptors } from '../../server/descriptors.ts'
