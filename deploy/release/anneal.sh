#!/bin/sh
# Runs Anneal with the Node.js of the archive. A symbolic link to this file works from any folder.
self=$(readlink -f "$0")
lib=${self%/*/*}/lib
# Without a limit, glibc would give each thread a heap of its own.
export MALLOC_ARENA_MAX="${MALLOC_ARENA_MAX:-2}"
exec "$lib/node" "$lib/node_modules/anneal/bin/anneal.js" "$@"
