# The image of a node. Built from the top of the repository: docker build -f deploy/Dockerfile -t anneal:local .
# It keeps to what the classic builder and BuildKit both understand.

# The version is pinned by the lock file for packages, and here by the line of Node.js that the project runs on. For an
# image that can be built again bit by bit, name the base image by its digest: --build-arg BASE=node@sha256:...
ARG BASE=node:24-bookworm-slim

# What the program needs at run time. No install scripts run: the one native module, classic-level, brings its binaries
# along and picks one when it is loaded.
FROM ${BASE} AS dependencies
WORKDIR /app
COPY .npmrc package.json package-lock.json ./
COPY client/package.json client/
RUN npm ci --omit=dev --workspaces=false --ignore-scripts

# Node.js can run the sources as they are, but the program as it is published starts in less than half of the time, and each
# process is 50 MB smaller.
FROM ${BASE} AS build
WORKDIR /app
COPY .npmrc package.json package-lock.json ./
COPY client/package.json client/
RUN npm ci --ignore-scripts
COPY . .
RUN npm run build && install -d -o 1000 -g 1000 -m 0700 /data

FROM ${BASE}
LABEL org.opencontainers.image.title="anneal" \
      org.opencontainers.image.description="A replicated key-value server whose repair is exact, proven, polite and visible." \
      org.opencontainers.image.licenses="Apache-2.0"

# The layout that `npm install` would leave: below node_modules the program runs what was compiled for it.
COPY --from=dependencies /app/node_modules /app/node_modules
COPY --from=build /app/package.json /app/LICENSE /app/node_modules/anneal/
COPY --from=build /app/bin /app/node_modules/anneal/bin
COPY --from=build /app/dist /app/node_modules/anneal/dist
# A new volume takes over the owner of the directory that it is mounted on.
COPY --from=build --chown=1000:1000 /data /var/lib/anneal

# V8's heap gets half of the container's memory limit. The database, buffers and threads need the rest.
# The glibc settings return freed memory to the system sooner, and put large blocks into huge pages (decision 0019).
ENV NODE_ENV=production \
    MALLOC_ARENA_MAX=2 \
    MALLOC_MMAP_THRESHOLD_=131072 \
    GLIBC_TUNABLES=glibc.malloc.hugetlb=1 \
    NODE_OPTIONS=--max-old-space-size-percentage=50 \
    ANNEAL_DATA=/var/lib/anneal \
    ANNEAL_HTTP=0.0.0.0:8801 \
    ANNEAL_PEER=0.0.0.0:9801
VOLUME /var/lib/anneal
EXPOSE 8801 9801

# By number, so that an orchestrator can tell that it is not root: the user `node` of the base image.
USER 1000:1000
WORKDIR /app/node_modules/anneal
STOPSIGNAL SIGTERM
ENTRYPOINT ["node", "bin/anneal.js"]
CMD ["start"]
