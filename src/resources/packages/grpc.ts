// All of it, because OpenTelemetry's exporter uses this copy too.
export * from '@grpc/grpc-js'
