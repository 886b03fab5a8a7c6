{{- if and .Values.tls.enabled .Values.tls.certManager }}
# A CA for this cluster alone. Every certificate that it issues may connect to the peer port.
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ .Release.Name }}-self-signed
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ .Release.Name }}-ca
spec:
  isCA: true
  commonName: Anneal CA
  secretName: {{ .Release.Name }}-ca
  duration: 87600h
  privateKey:
    algorithm: ECDSA
    size: 256
    # With the same key, certificates from before and after a renewal of the CA accept each other.
    rotationPolicy: Never
  issuerRef:
    name: {{ .Release.Name }}-self-signed
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ .Release.Name }}-ca
spec:
  ca:
    secretName: {{ .Release.Name }}-ca
---
# One certificate for all pods. A renewal reaches them without a restart.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ .Release.Name | quote }}
spec:
  secretName: {{ include "anneal.tlsSecret" . }}
  issuerRef:
    name: {{ .Release.Name }}-ca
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
    - {{ .Release.Name | quote }}
    - {{ .Release.Name }}.{{ .Release.Namespace }}
    - {{ .Release.Name }}.{{ .Release.Namespace }}.svc
    - {{ .Release.Name }}.{{ .Release.Namespace }}.svc.cluster.local
    # TLS clients refuse a wildcard for the pods as too wide. The spare names let new pods start before a renewal.
    {{- range until (int (add .Values.replicas 12)) }}
    - {{ $.Release.Name }}-{{ . }}.{{ $.Release.Name }}-peers
    {{- end }}
{{- end }}
