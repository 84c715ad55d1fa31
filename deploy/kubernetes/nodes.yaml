# Nodes, with one GPU each. Each pod joins with the token, and leaves its job before it stops.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: carillon-node
  namespace: carillon
spec:
  podSelector:
    matchLabels: {app: carillon-node}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {app: carillon-node}
      ports: [{protocol: TCP, port: 7402, endPort: 7417}]
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: carillon-node
  namespace: carillon
spec:
  replicas: 4 # they hold their GPUs also while no job runs
  strategy:
    rollingUpdate: {maxSurge: 0, maxUnavailable: 1} # an additional pod would rent another GPU
  selector:
    matchLabels: {app: carillon-node}
  template:
    metadata:
      labels: {app: carillon-node}
    spec:
      terminationGracePeriodSeconds: 1800
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      tolerations:
        - {key: nvidia.com/gpu, operator: Exists, effect: NoSchedule}
      affinity:
        podAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: topology.kubernetes.io/zone # every GB of gradients between zones is charged for
              labelSelector:
                matchLabels: {app: carillon-node}
            - topologyKey: node.kubernetes.io/instance-type # a job needs one kind of GPU
              labelSelector:
                matchLabels: {app: carillon-node}
      containers:
        - name: node
          image: registry.example/carillon:latest
          args:
            - node
            - --name=$(POD_NAME)
            - --advertise=$(POD_IP)
            - --token-file=/token/token
            - --devices=all
            - --dir=/var/lib/carillon
            - --max-failing=15m
          terminationMessagePolicy: FallbackToLogsOnError
          env:
            - name: HOME
              value: /var/lib/carillon
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: POD_IP
              valueFrom:
                fieldRef: {fieldPath: status.podIP}
          envFrom:
            - secretRef: {name: carillon-node-store}
          ports:
            - {name: nodes, containerPort: 7402}
          lifecycle:
            preStop:
              exec:
                command: [carillon, cluster, nodes, drain, --dir=/var/lib/carillon]
          resources:
            requests: {cpu: "3", memory: 12Gi, ephemeral-storage: 10Gi} # fits a machine with 4 cores and 16 GB
            limits: {memory: 32Gi, nvidia.com/gpu: "1"} # remove nvidia.com/gpu if there are no GPUs
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: state, mountPath: /var/lib/carillon}
            - {name: token, mountPath: /token, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: state
          emptyDir: {}
        - name: tmp
          emptyDir: {}
        - name: token
          secret:
            secretName: carillon-token
            defaultMode: 0440
