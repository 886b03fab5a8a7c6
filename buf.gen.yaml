# `npm run generate` writes proto/gen, which is committed; `npm run lint` fails if it is stale.
version: v2
clean: true
plugins:
  - local: protoc-gen-es
    out: proto/gen
    opt:
      - target=ts
      - import_extension=ts
      # Objects instead of TypeScript enums, since Node.js runs the sources by only erasing their types.
      - erasable_syntax=true
