apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: anneal
spec:
  template:
    spec:
      containers:
        - name: anneal
          env:
            - name: ANNEAL_TLS__CERT
              value: /run/secrets/anneal-tls/tls.crt
            - name: ANNEAL_TLS__KEY
              value: /run/secrets/anneal-tls/tls.key
            - name: ANNEAL_TLS__CA
              value: /run/secrets/anneal-tls/ca.crt
            - name: ANNEAL_HTTP__AUTH__ROOT_TOKEN_FILE
              value: /run/secrets/anneal/root-token
            - name: ANNEAL_HTTP__AUTH__METRICS
              value: 'true'
            - name: ANNEAL_HTTP__AUTH__OPEN
              value: 'false'
            # For the preStop hook and `kubectl exec`. The node's certificate is a client certificate too.
            - name: ANNEAL_NODE
              value: https://localhost:8801
            - name: ANNEAL_TOKEN_FILE
              value: /run/secrets/anneal/root-token
            - name: ANNEAL_CACERT
              value: /run/secrets/anneal-tls/ca.crt
            - name: ANNEAL_CLIENT_CERT
              value: /run/secrets/anneal-tls/tls.crt
            - name: ANNEAL_CLIENT_KEY
              value: /run/secrets/anneal-tls/tls.key
          # The probes need neither a token nor a client certificate, and the kubelet does not verify the node's.
          startupProbe:
            httpGet:
              scheme: HTTPS
          livenessProbe:
            httpGet:
              scheme: HTTPS
          readinessProbe:
            httpGet:
              scheme: HTTPS
          volumeMounts:
            # Without subPath, so that a renewed certificate reaches the running node.
            - name: tls
              mountPath: /run/secrets/anneal-tls
              readOnly: true
      volumes:
        - name: tls
          secret:
            secretName: anneal-tls
            defaultMode: 0440
