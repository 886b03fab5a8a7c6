# The image of a node. Build it from the repository root: docker build -f deploy/Dockerfile -t anneal:local .
# Works with both the classic builder and BuildKit.

# The lock file pins the npm packages. You can pin the base image by its digest: --build-arg BASE=node@sha256:...
ARG BASE=node:26-bookworm-slim

FROM ${BASE} AS build
# Health checks use wget, because Node.js needs seconds to start on a busy machine. It has Debian's current version.
RUN apt-get update && apt-get install --yes --no-install-recommends wget
WORKDIR /source
COPY .npmrc package.json package-lock.json ./
COPY client/package.json client/
# The only install script of npm that runs is the one that fetches the pinned Node.js.
RUN npm ci --ignore-scripts && npm rebuild node
COPY . .
RUN node deploy/release/installed-tree.ts /image/app \
    && bash deploy/release/image-root.sh /image \
    && install -d -o 1000 -g 1000 -m 0700 /data

# The image has the content of the Linux archive and a shell, but no package manager.
FROM scratch
LABEL org.opencontainers.image.title="anneal" \
      org.opencontainers.image.description="A replicated key-value server whose repair is exact, proven, polite and visible." \
      org.opencontainers.image.licenses="Apache-2.0"

COPY --from=build /image /
# A new volume inherits the owner of its mount point.
COPY --from=build --chown=1000:1000 /data /var/lib/anneal
COPY --from=build --chown=1000:1000 /data /backups

# More threads let a node keep more disk reads in flight. Without a limit, glibc would give each of them a heap of its own.
ENV NODE_ENV=production \
    UV_THREADPOOL_SIZE=16 \
    MALLOC_ARENA_MAX=2 \
    ANNEAL_DATA=/var/lib/anneal \
    ANNEAL_HTTP=0.0.0.0:8801 \
    ANNEAL_PEER=0.0.0.0:9801
VOLUME /var/lib/anneal
# HTTP, peers, and Redis clients if ANNEAL_REDIS__LISTEN is 0.0.0.0:6379.
EXPOSE 8801 9801 6379

# The user is given by number, so that an orchestrator can verify that it is not root.
USER 1000:1000
WORKDIR /app/lib/node_modules/anneal
STOPSIGNAL SIGTERM
ENTRYPOINT ["node", "bin/anneal.js"]
CMD ["start"]
