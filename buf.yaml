# The schema of the peer protocol. It has no dependencies or remote plugins, so buf works offline.
version: v2
modules:
  - path: proto
lint:
  use:
    - STANDARD
  except:
    # The only service is one stream that carries the same message type in both directions.
    - SERVICE_SUFFIX
    - RPC_REQUEST_RESPONSE_UNIQUE
    - RPC_REQUEST_STANDARD_NAME
    - RPC_RESPONSE_STANDARD_NAME
