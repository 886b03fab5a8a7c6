# The image of a node. Build it from the repository root: docker build -f deploy/Dockerfile -t anneal:local .
# Works with both the classic builder and BuildKit.

# The lock file pins the packages. For a reproducible image, also pin the base image by its digest:
# --build-arg BASE=node@sha256:...
ARG BASE=node:24-bookworm-slim

# Runtime dependencies. They need no install scripts: the only native module, classic-level, ships prebuilt
# binaries.
FROM ${BASE} AS dependencies
WORKDIR /app
COPY .npmrc package.json package-lock.json ./
COPY client/package.json client/
RUN npm ci --omit=dev --workspaces=false --ignore-scripts

# The bundle starts in less than half the time of the sources, and uses 50 MB less memory
# (decision 0011).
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

# The same layout as after `npm install`: below node_modules, bin/anneal.js runs the bundle.
COPY --from=dependencies /app/node_modules /app/node_modules
COPY --from=build /app/package.json /app/LICENSE /app/node_modules/anneal/
COPY --from=build /app/bin /app/node_modules/anneal/bin
COPY --from=build /app/dist /app/node_modules/anneal/dist
RUN ln -s /app/node_modules/anneal/bin/anneal.js /usr/local/bin/anneal
# A new volume inherits the owner of its mount point.
COPY --from=build --chown=1000:1000 /data /var/lib/anneal

# The glibc settings return freed memory to the system sooner, and put large blocks into huge pages (decision 0019).
# More threads let a node keep more disk reads in flight (decision 0056).
ENV NODE_ENV=production \
    UV_THREADPOOL_SIZE=16 \
    MALLOC_ARENA_MAX=2 \
    MALLOC_MMAP_THRESHOLD_=131072 \
    GLIBC_TUNABLES=glibc.malloc.hugetlb=1 \
    ANNEAL_DATA=/var/lib/anneal \
    ANNEAL_HTTP=0.0.0.0:8801 \
    ANNEAL_PEER=0.0.0.0:9801
VOLUME /var/lib/anneal
EXPOSE 8801 9801

# The user `node` of the base image, by number, so that an orchestrator can verify that it is not root.
USER 1000:1000
WORKDIR /app/node_modules/anneal
STOPSIGNAL SIGTERM
ENTRYPOINT ["node", "bin/anneal.js"]
CMD ["start"]
