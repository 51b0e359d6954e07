# An Esker cluster. Start its nodes after `kubectl apply`: kubectl scale statefulset esker --replicas=3
#
# The number of replicas is not in this file, so that it stays as it is when you apply the file again. docs/server/kubernetes.md says more.
# Replace each `esker:latest` by an image that is built with the Dockerfile next to this file.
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
      # Otherwise Kubernetes sets variables such as ESKER_CLIENT_PORT, which look like options.
      enableServiceLinks: false
      # How long the preStop hook may take to drain the node, or wait for another node. Usually it ends within seconds.
      terminationGracePeriodSeconds: 86400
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
      # A new pod has a new address, and DNS may give the other pods the old one for 30 seconds. The node starts once they can reach it.
      initContainers:
        - name: wait-for-dns
          image: esker:latest
          command: [/bin/sh, -c, "trap exit TERM; sleep 35 & wait"]
          resources:
            requests: {cpu: 10m, memory: 16Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
      containers:
        - name: esker
          image: esker:latest
          command: [esker]
          args:
            - serve
            - --data=/var/lib/esker/data
            - --listen-resp=0.0.0.0:6379
            - --listen-peer=0.0.0.0:7379
            - --listen-http=0.0.0.0:8379
            # With names of this length, one wildcard certificate fits all pods.
            - --advertise-resp=$(POD_NAME).esker.$(POD_NAMESPACE).svc:6379
            - --advertise-peer=$(POD_NAME).esker.$(POD_NAMESPACE).svc:7379
            - --advertise-http=$(POD_NAME).esker.$(POD_NAMESPACE).svc:8379
            # These pods begin the cluster together. Others join through them.
            - --join=esker-0.esker.$(POD_NAMESPACE).svc:7379,esker-1.esker.$(POD_NAMESPACE).svc:7379,esker-2.esker.$(POD_NAMESPACE).svc:7379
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
            # The pod does not start without the Secret `esker`.
            - name: ESKER_PASSWORD
              valueFrom:
                secretKeyRef: {name: esker, key: password}
          ports:
            - {name: resp, containerPort: 6379}
            - {name: peer, containerPort: 7379}
            - {name: http, containerPort: 8379}
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 10
            failureThreshold: 6
            terminationGracePeriodSeconds: 60
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            # A node with an empty volume must hear from its cluster before it gets clients.
            initialDelaySeconds: 10
            periodSeconds: 5
          lifecycle:
            preStop:
              exec:
                # Kubernetes stops the node when this script ends. Meanwhile the pod gets no new clients, but counts toward quorums.
                command:
                  - /bin/sh
                  - -c
                  - |
                    # With an option such as --request-timeout, kubectl would not use the pod's service account.
                    scale() { timeout 10 kubectl get --raw "/apis/apps/v1/namespaces/$POD_NAMESPACE/statefulsets/esker/scale"; }
                    node() { printf %s "$status" | jq -e ".node.id as \$id | [.node.members[]? | select(.id == \$id)][0] as \$me | $1" >/dev/null; }
                    failures=0
                    while sleep 1; do
                      if answer=$(scale); then
                        replicas=$(printf %s "$answer" | jq '.spec.replicas // 0')
                      else
                        case $(scale 2>&1) in
                          *NotFound*) exit 0 ;;
                          *Forbidden* | *"must be logged in"*) exit 1 ;;
                        esac
                        # If Kubernetes stays silent, assume a restart. If that is wrong, esker-recall brings the pod back.
                        failures=$((failures + 1)) replicas=1000000
                        [ "$failures" -gt 10 ] || continue
                      fi
                      status=$(timeout 10 esker cluster status --json) || exit 1
                      if [ "$replicas" -eq 0 ] || node '$me == null'; then
                        exit 0
                      elif [ "${POD_NAME##*-}" -ge "$replicas" ]; then
                        # The pod goes for good, even if fewer nodes are left than keys have copies.
                        timeout 30 esker cluster drain --allow-fewer-copies && exit 0
                      elif node '.ready and $me.writable | not'; then
                        # No quorum depends on this node.
                        exit 0
                      elif node .safe_to_stop.safe; then
                        # A rollout deletes this pod even while another is down. So the waiting happens here.
                        exit 0
                      fi
                    done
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
# The names of the pods, such as `esker-0.esker.default.svc`. Pods need them before they are ready.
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
# Only pods with the label `esker-client: "true"` reach the nodes, and the pods of this file. Nodes trust whoever reaches their peer
# port. For gRPC clients, add their pods to its `from`.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: esker
spec:
  podSelector:
    matchLabels: {app: esker}
  ingress:
    - ports: [{port: resp}, {port: http}]
      from:
        - podSelector:
            matchLabels: {esker-client: "true"}
        - podSelector:
            matchExpressions: [{key: app, operator: In, values: [esker, esker-recall]}]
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
  - {kind: ServiceAccount, name: esker}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: esker
---
# A pod can go for good while its node is still a member: it was down or was killed, or the StatefulSet went to 0 and came back
# smaller. This loop then raises the number of replicas until the node is back, and lowers it again, so that the node is drained.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: esker-recall
spec:
  strategy: {type: Recreate}
  selector:
    matchLabels: {app: esker-recall}
  template:
    metadata:
      labels: {app: esker-recall}
    spec:
      serviceAccountName: esker-recall
      enableServiceLinks: false
      terminationGracePeriodSeconds: 1
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: recall
          image: esker:latest
          command:
            - /bin/sh
            - -c
            - |
              replicas() { timeout 10 kubectl get statefulset esker --subresource=scale --output='jsonpath={.spec.replicas}'; }
              scale() { timeout 10 kubectl scale statefulset esker --current-replicas="$1" --replicas="$2"; }
              status() {
                for at in esker-0 esker-1 esker-2; do
                  set -- timeout 10 esker cluster status --json --at "$at.esker.$POD_NAMESPACE.svc:8379"
                  "$@" --ca /etc/esker/tls/ca.pem 2>/dev/null || "$@" || continue
                  return
                done
              }
              # The fewest replicas that include every member whose state matches the pattern. Empty if no node answers.
              needed() {
                status | jq --arg state "$1" '[.node.members[] | select(.liveness | test($state))
                  | .peer | capture("^esker-(?<pod>[0-9]+)[.]").pod | tonumber + 1] | max // 0'
              }
              while sleep 10; do
                wanted=$(replicas) && [ "${wanted:-0}" -gt 0 ] || continue
                more=$(needed down) && [ "${more:-0}" -gt "$wanted" ] || continue
                echo "a member of the cluster has no pod: scaling from $wanted to $more, and back"
                scale "$wanted" "$more" || continue
                # Give up if somebody else sets the number.
                while sleep 5; ! now=$(replicas) || [ "$now" = "$more" ]; do
                  missing=$(needed 'down|suspect')
                  [ "${missing:-$more}" -gt "$wanted" ] || scale "$more" "$wanted"
                done
              done
          env:
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            - name: ESKER_PASSWORD
              valueFrom:
                secretKeyRef: {name: esker, key: password}
          resources:
            requests: {cpu: 10m, memory: 64Mi}
            limits: {memory: 256Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: tls, mountPath: /etc/esker/tls}
      volumes:
        - name: tls
          secret:
            secretName: esker-tls
            optional: true
            items: [{key: ca.pem, path: ca.pem}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: esker-recall
rules:
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [esker], verbs: [get]}
  - {apiGroups: [apps], resources: [statefulsets/scale], resourceNames: [esker], verbs: [get, update]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: esker-recall
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: esker-recall}
subjects:
  - {kind: ServiceAccount, name: esker-recall}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: esker-recall
