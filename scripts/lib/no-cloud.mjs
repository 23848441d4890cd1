// Keeps tests, campaigns and the programs that they start away from the developer's AWS account, from Amazon, and from
// the instance metadata service. A process that is started with these settings keeps any that its parent adds.
import { devNull } from 'node:os'

/** Nothing listens on this port. */
const NOWHERE = 'http://127.0.0.1:1'

if (process.env['TESTS_WITHOUT_CLOUD'] === undefined) {
  for (const name of Object.keys(process.env)) if (name.startsWith('AWS_')) delete process.env[name]
  Object.assign(process.env, {
    TESTS_WITHOUT_CLOUD: 'on',
    AWS_EC2_METADATA_DISABLED: 'true',
    AWS_EC2_METADATA_SERVICE_ENDPOINT: NOWHERE,
    AWS_ENDPOINT_URL: NOWHERE,
    AWS_CONFIG_FILE: devNull,
    AWS_SHARED_CREDENTIALS_FILE: devNull,
  })
}
