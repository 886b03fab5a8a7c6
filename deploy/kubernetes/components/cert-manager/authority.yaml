# A CA for this cluster alone. Every certificate that it issues may connect to the peer port.
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: anneal-self-signed
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: anneal-ca
spec:
  isCA: true
  commonName: Anneal CA
  secretName: anneal-ca
  duration: 87600h
  privateKey:
    algorithm: ECDSA
    size: 256
    # With the same key, certificates from before and after a renewal of the CA accept each other.
    rotationPolicy: Never
  issuerRef:
    name: anneal-self-signed
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: anneal-ca
spec:
  ca:
    secretName: anneal-ca
