export { Client, credentials, Metadata } from '@grpc/grpc-js'
