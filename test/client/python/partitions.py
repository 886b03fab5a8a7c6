"""Prints the partitions of the keys on the standard input, for ring-aware-python.long.test.ts."""

import json
import sys

from anneal_client._node_table import partition_of

print(json.dumps([partition_of(bucket, key, 4096) for bucket, key in json.loads(sys.stdin.buffer.read())]))
