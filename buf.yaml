# The schema of the peer protocol. It has no dependencies or remote plugins, so buf works offline.
version: v2
modules:
  - path: proto
lint:
  use:
    - STANDARD
  except:
    # A response is named after what it says, and several methods may share it.
    - SERVICE_SUFFIX
    - RPC_REQUEST_RESPONSE_UNIQUE
    - RPC_REQUEST_STANDARD_NAME
    - RPC_RESPONSE_STANDARD_NAME
breaking:
  # `npm run check:protocol` compares with the last release. Only the binary form is sent and stored, so fields may be renamed.
  use:
    - WIRE
    - PACKAGE_SERVICE_NO_DELETE
    - RPC_NO_DELETE
