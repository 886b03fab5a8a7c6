apiVersion: v2
name: anneal
description: A cluster of Anneal, the replicated key-value server.
# Both are the version in package.json.
version: 0.10.0
appVersion: 0.10.0
kubeVersion: '>=1.30.0-0'
