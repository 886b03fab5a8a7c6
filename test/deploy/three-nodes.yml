# Makes n1 to n3 of docker-compose.yml a cluster of their own, in which every node has twins.
services:
  n1: &node
    environment:
      ANNEAL_CLUSTER__EXPECTED_NODES: '3'
      ANNEAL_SEEDS: n1:9801,n2:9801,n3:9801
  n2: *node
  n3: *node
