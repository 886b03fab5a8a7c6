# One certificate for all pods. A renewal reaches them without a restart.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: anneal
spec:
  secretName: anneal-tls
  issuerRef:
    name: anneal-ca
  duration: 2160h
  renewBefore: 720h
  privateKey:
    algorithm: ECDSA
    size: 256
    rotationPolicy: Always
  usages:
    - digital signature
    - server auth
    - client auth
  dnsNames:
    - localhost
    # The client service, in the namespace anneal.
    - anneal
    - anneal.anneal
    - anneal.anneal.svc
    - anneal.anneal.svc.cluster.local
    # The pods. Add names before you scale beyond these: TLS clients refuse the wildcard *.anneal-peers as too wide.
    - anneal-0.anneal-peers
    - anneal-1.anneal-peers
    - anneal-2.anneal-peers
    - anneal-3.anneal-peers
    - anneal-4.anneal-peers
    - anneal-5.anneal-peers
    - anneal-6.anneal-peers
    - anneal-7.anneal-peers
    - anneal-8.anneal-peers
    - anneal-9.anneal-peers
    - anneal-10.anneal-peers
    - anneal-11.anneal-peers
