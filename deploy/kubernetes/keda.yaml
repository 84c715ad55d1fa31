# Scales the nodes to the number of machines that the jobs could use. NEVER RUN: it was only checked against KEDA's schema.
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: carillon-node
  namespace: carillon
spec:
  scaleTargetRef: {name: carillon-node}
  minReplicaCount: 0
  maxReplicaCount: 8 # the most GPUs that you pay for
  pollingInterval: 15
  cooldownPeriod: 300
  advanced:
    horizontalPodAutoscalerConfig:
      behavior:
        scaleDown: {stabilizationWindowSeconds: 300} # outlasts the pause between two rungs of a sweep
  triggers:
    - type: prometheus
      metricType: AverageValue
      metadata:
        serverAddress: http://prometheus.monitoring:9090
        # With several kinds of machines, select this Deployment's, as in {kind=~"(?i)any|.*A10G.*"}.
        query: sum(max by (kind) (carillon_wanted_machines))
        threshold: "1"
        ignoreNullValues: "false" # without a leader there is no value, which must not count as 0
