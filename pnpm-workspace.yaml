# `pnpm start` and `pnpm test` install the packages themselves, from npm's lock file.
verifyDepsBeforeRun: false
