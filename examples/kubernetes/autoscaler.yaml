# Lets Kubernetes choose the number of nodes by their use of processors. Needs the metrics server. docs/server/kubernetes.md names other metrics.
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: esker
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: StatefulSet, name: esker}
  minReplicas: 3
  maxReplicas: 9
  metrics:
    - type: Resource
      resource:
        name: cpu
        # Of what the pods request.
        target: {type: Utilization, averageUtilization: 70}
  # A node that joins or leaves copies data. So nodes come and go one by one, and go only after a quiet hour.
  behavior:
    scaleUp:
      stabilizationWindowSeconds: 300
      policies: [{type: Pods, value: 1, periodSeconds: 600}]
    scaleDown:
      stabilizationWindowSeconds: 3600
      policies: [{type: Pods, value: 1, periodSeconds: 1800}]
