import { state } from '@aws-sdk/core/client'

export { partition } from '@aws-sdk/core/client'
export { fromHttp } from '@aws-sdk/credential-provider-http'
export { fromIni } from '@aws-sdk/credential-provider-ini'
export { fromTokenFile } from '@aws-sdk/credential-provider-web-identity'
export { externalDataInterceptor, getHomeDir, parseKnownFiles } from '@smithy/core/config'
export { buildQueryString, HttpResponse } from '@smithy/core/protocols'
export { fromInstanceMetadata } from '@smithy/credential-provider-imds'
export { AwsV4Signer } from 'aws4fetch'
export { XMLParser } from 'fast-xml-parser'

// The SDK would warn that its future versions need a newer Node, which is irrelevant to an inlined copy.
state.warningEmitted = true
