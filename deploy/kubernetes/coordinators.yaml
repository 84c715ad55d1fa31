# Three coordinators. Create the namespace and the secrets first (README.md).
apiVersion: v1
kind: Service
metadata:
  name: carillon
  namespace: carillon
  labels: {app: carillon-coordinator}
spec:
  clusterIP: None # gives each coordinator its own name: carillon-0.carillon
  publishNotReadyAddresses: true # they must find each other before they are ready
  selector: {app: carillon-coordinator}
  ports:
    - {name: hub, port: 7400}
    - {name: raft, port: 7401}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: carillon
  namespace: carillon
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: carillon-coordinator}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: carillon-coordinator
  namespace: carillon
spec:
  podSelector:
    matchLabels: {app: carillon-coordinator}
  policyTypes: [Ingress]
  ingress:
    - ports: [{protocol: TCP, port: 7400}]
    - from:
        - podSelector:
            matchLabels: {app: carillon-coordinator}
      ports: [{protocol: TCP, port: 7401}]
    - from:
        - namespaceSelector:
            matchLabels: {kubernetes.io/metadata.name: monitoring} # the namespace of Prometheus
      ports: [{protocol: TCP, port: 9464}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: carillon
  namespace: carillon
spec:
  serviceName: carillon
  replicas: 3
  podManagementPolicy: Parallel # they begin only when all three are running
  selector:
    matchLabels: {app: carillon-coordinator}
  template:
    metadata:
      labels: {app: carillon-coordinator}
      annotations: {prometheus.io/scrape: "true", prometheus.io/port: "9464"}
    spec:
      terminationGracePeriodSeconds: 30
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: carillon-coordinator}
      containers:
        - name: coordinator
          image: registry.example/carillon:latest
          args:
            - coordinator
            - --name=$(POD_NAME)
            - --advertise=$(POD_NAME).carillon
            - --coordinators=carillon-0.carillon,carillon-1.carillon,carillon-2.carillon
            - --tls=/tls/$(POD_NAME)
            - --store=$(STORE)
            - --dir=/var/lib/carillon
            - --metrics=:9464
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
          envFrom:
            - secretRef: {name: carillon-store} # STORE, and credentials if the pods have no role
          ports:
            - {name: hub, containerPort: 7400}
            - {name: raft, containerPort: 7401}
            - {name: metrics, containerPort: 9464}
          livenessProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe: # a rollout and the disruption budget count a pod only if it votes and knows a leader
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 3
          resources:
            requests: {cpu: 250m, memory: 256Mi}
            limits: {memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: state, mountPath: /var/lib/carillon}
            - {name: tls, mountPath: /tls, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: tmp
          emptyDir: {}
        - name: tls
          projected:
            defaultMode: 0440
            sources:
              - secret:
                  name: carillon-0
                  items:
                    - {key: ca.crt, path: carillon-0/ca.crt}
                    - {key: tls.crt, path: carillon-0/tls.crt}
                    - {key: tls.key, path: carillon-0/tls.key}
                    - {key: issuer.crt, path: carillon-0/issuer.crt}
                    - {key: issuer.key, path: carillon-0/issuer.key}
                    - {key: token.key, path: carillon-0/token.key}
              - secret:
                  name: carillon-1
                  items:
                    - {key: ca.crt, path: carillon-1/ca.crt}
                    - {key: tls.crt, path: carillon-1/tls.crt}
                    - {key: tls.key, path: carillon-1/tls.key}
                    - {key: issuer.crt, path: carillon-1/issuer.crt}
                    - {key: issuer.key, path: carillon-1/issuer.key}
                    - {key: token.key, path: carillon-1/token.key}
              - secret:
                  name: carillon-2
                  items:
                    - {key: ca.crt, path: carillon-2/ca.crt}
                    - {key: tls.crt, path: carillon-2/tls.crt}
                    - {key: tls.key, path: carillon-2/tls.key}
                    - {key: issuer.crt, path: carillon-2/issuer.crt}
                    - {key: issuer.key, path: carillon-2/issuer.key}
                    - {key: token.key, path: carillon-2/token.key}
  volumeClaimTemplates:
    - metadata:
        name: state
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
