# A patch that gives the nodes of esker.yaml the certificate in the Secret `esker-tls`. docs/server/kubernetes.md has the commands.
spec:
  template:
    spec:
      containers:
        - name: esker
          # Variables, not flags: the preStop hook needs them too.
          env:
            - {name: ESKER_TLS_CERT, value: /etc/esker/tls/cert.pem}
            - {name: ESKER_TLS_KEY, value: /etc/esker/tls/key.pem}
            - {name: ESKER_TLS_CA, value: /etc/esker/tls/ca.pem}
            # Until all nodes have the certificate.
            - {name: ESKER_TLS_OPTIONAL, value: "resp,peer,http"}
          livenessProbe:
            httpGet: {scheme: HTTPS}
          readinessProbe:
            httpGet: {scheme: HTTPS}
          volumeMounts:
            - {name: tls, mountPath: /etc/esker/tls}
      volumes:
        - name: tls
          secret: {secretName: esker-tls, defaultMode: 0440}
