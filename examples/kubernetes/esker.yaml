# An Esker cluster. Start its nodes after `kubectl apply`: kubectl scale statefulset esker --replicas=3
#
# The number of replicas is not in this file, so that it stays as it is when you apply the file again. docs/operating.md says more.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: esker
  labels: {app: esker}
spec:
  serviceName: esker
  # Pods need each other to become ready.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: esker}
  template:
    metadata:
      labels: {app: esker}
    spec:
      serviceAccountName: esker
      # A pod that goes for good has this time to give its data to the others. A restart takes seconds.
      terminationGracePeriodSeconds: 3600
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: esker}
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: esker}
      containers:
        - name: esker
          # Replace this by your image. It must have esker, kubectl and a shell: see the Dockerfile next to this file.
          image: esker:latest
          command: [esker]
          args:
            - serve
            - --data=/var/lib/esker/data
            - --listen-resp=0.0.0.0:6379
            - --listen-peer=0.0.0.0:7379
            - --listen-http=0.0.0.0:8379
            - --advertise-resp=$(POD_NAME).esker.$(POD_NAMESPACE).svc:6379
            - --advertise-peer=$(POD_NAME).esker:7379
            - --advertise-http=$(POD_NAME).esker.$(POD_NAMESPACE).svc:8379
            # These pods begin the cluster together. Others join through them.
            - --join=esker-0.esker:7379,esker-1.esker:7379,esker-2.esker:7379
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            # Kubernetes sets this label since version 1.35. Without it, all nodes are in one zone.
            - name: ESKER_ZONE
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}
            # The password, if there is a Secret `esker`.
            - name: ESKER_PASSWORD
              valueFrom:
                secretKeyRef: {name: esker, key: password, optional: true}
          ports:
            - {name: resp, containerPort: 6379}
            - {name: peer, containerPort: 7379}
            - {name: http, containerPort: 8379}
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 5
          lifecycle:
            preStop:
              exec:
                # A restart only stops the node. If the StatefulSet has fewer replicas now, the pod goes for good: the node first
                # leaves the cluster. At 0 replicas, all nodes only stop. Kubernetes removes the pod even if the node
                # refuses to leave, so the node must accept fewer copies.
                command:
                  - /bin/sh
                  - -c
                  - |
                    replicas=$(kubectl get statefulset esker --subresource=scale --request-timeout=10s --output='jsonpath={.spec.replicas}') || exit 0
                    if [ "$replicas" -gt 0 ] && [ "${POD_NAME##*-}" -ge "$replicas" ]; then
                      until esker cluster drain --allow-fewer-copies; do sleep 5; done
                    fi
          resources:
            requests: {cpu: 500m, memory: 1Gi}
            limits: {memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/esker}
  # The volumes of removed pods stay. Do not let the StatefulSet delete them: at 0 replicas, all data would be lost.
  persistentVolumeClaimRetentionPolicy: {whenScaled: Retain, whenDeleted: Retain}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
---
# For clients: only pods that are ready.
apiVersion: v1
kind: Service
metadata:
  name: esker-client
  labels: {app: esker}
spec:
  selector: {app: esker}
  ports:
    - {name: resp, port: 6379, targetPort: resp}
    - {name: http, port: 8379, targetPort: http}
---
# The names of the pods, such as `esker-0.esker`. Pods need them before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: esker
  labels: {app: esker}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: esker}
  ports:
    - {name: resp, port: 6379}
    - {name: peer, port: 7379}
    - {name: http, port: 8379}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: esker
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: esker}
---
# Nodes trust whoever reaches their peer port. For gRPC clients, add their pods to `from`.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: esker
spec:
  podSelector:
    matchLabels: {app: esker}
  ingress:
    - ports: [{port: resp}, {port: http}]
    - ports: [{port: peer}]
      from:
        - podSelector:
            matchLabels: {app: esker}
---
# Nothing but the number of replicas, which a pod that stops has to know.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: esker
rules:
  - apiGroups: [apps]
    resources: [statefulsets/scale]
    resourceNames: [esker]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: esker
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: esker}
subjects:
  # All service accounts, because a single one could only be named together with its namespace.
  - {apiGroup: rbac.authorization.k8s.io, kind: Group, name: "system:serviceaccounts"}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: esker
