# Nodes, one per machine. Each pod joins with the token, and leaves its job before it stops.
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
  replicas: 4
  strategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 1}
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
                command: [carillon, drain, --dir=/var/lib/carillon]
          resources:
            requests: {cpu: "4", memory: 16Gi}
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
