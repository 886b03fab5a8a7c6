#!/usr/bin/env bash
# Installs the Redis clients of clients.slow.test.ts into node_modules/.cache. They are no dependencies of Anneal, so `npm ci`
# leaves them out. If a language is missing, the tests of its clients are skipped with a message.
cd "$(dirname "${BASH_SOURCE[0]}")" || exit
target=$PWD/../../../../node_modules/.cache/redis-clients
mkdir -p "$target" || exit
lacks() { printf '=== the Redis clients for %s could not be installed: their tests are skipped\n' "$1" >&2; }

cp package.json package-lock.json "$target"
(cd "$target" && timeout 120 npm ci --ignore-scripts --silent) || lacks Node.js
timeout 120 python3 -m pip install --quiet --upgrade --no-compile --target "$target/python" -r requirements.txt || lacks Python
CGO_ENABLED=0 timeout 300 go build -buildvcs=false -o "$target/go-redis" . || lacks Go
