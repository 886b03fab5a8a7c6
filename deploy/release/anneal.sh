#!/bin/sh
# Runs Anneal with the Node.js of the archive. A symbolic link to this file works from any folder.
self=$(readlink -f "$0")
lib=${self%/*/*}/lib
# With these settings, glibc returns freed memory to the system sooner.
export MALLOC_ARENA_MAX="${MALLOC_ARENA_MAX:-2}" MALLOC_MMAP_THRESHOLD_="${MALLOC_MMAP_THRESHOLD_:-131072}"
exec "$lib/node" "$lib/node_modules/anneal/bin/anneal.js" "$@"
