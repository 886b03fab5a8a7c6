#!/usr/bin/env bash
# Installs the Redis clients of clients.slow.test.ts into node_modules/.cache. They are no dependencies of Anneal, so `npm ci`
# leaves them out.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"
target=$PWD/../../../../node_modules/.cache/redis-clients
mkdir -p "$target"

cp package.json package-lock.json "$target"
(cd "$target" && npm ci --ignore-scripts --silent)
python3 -m pip install --quiet --upgrade --no-compile --target "$target/python" -r requirements.txt
CGO_ENABLED=0 go build -buildvcs=false -o "$target/go-redis" .
