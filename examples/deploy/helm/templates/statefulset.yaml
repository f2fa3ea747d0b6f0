{{- $name := include "qwer-q.name" . }}
{{- $domain := include "qwer-q.nodesDomain" . }}
{{- $isCluster := gt (int .Values.replicas) 1 }}
{{- $scheme := empty .Values.tlsSecret | ternary "HTTP" "HTTPS" }}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- if and (not $isCluster) (gt (int (dig "spec" "replicas" 0 $installed)) 1) }}
{{- fail "this release is a cluster, and one broker cannot use the data of a node: set replicas to 3" }}
{{- end }}
{{- if and (gt (int (dig "spec" "replicas" 0 $installed)) 1) (not .Values.manualRestarts) }}
{{- include "qwer-q.keepMajority" . }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ quote $name }}
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "qwer-q.brokerLabels" . | nindent 4 }}
spec:
  replicas: {{ int .Values.replicas }}
  serviceName: {{ $name }}-nodes
  # The number of a pod is the number of its node.
  ordinals:
    start: 1
  # No node is ready before another one runs.
  podManagementPolicy: Parallel
  updateStrategy:
    {{- if .Values.manualRestarts }}
    type: OnDelete
    rollingUpdate: null
    {{- else }}
    type: RollingUpdate
    rollingUpdate: { partition: 0 }
    {{- end }}
  {{- if $isCluster }}
  # A node is ready when it has caught up. From Kubernetes 1.34 on it must also stay so for a while before the next one stops.
  minReadySeconds: 10
  {{- end }}
  selector:
    matchLabels:
      {{- include "qwer-q.brokerLabels" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "qwer-q.brokerLabels" . | nindent 8 }}
      annotations: {{ toJson .Values.podAnnotations }}
    spec:
      {{- include "qwer-q.pod" . | nindent 6 }}
      terminationGracePeriodSeconds: 30
      {{- if and $isCluster .Values.separateMachines }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  {{- include "qwer-q.brokerLabels" . | nindent 18 }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels:
                    {{- include "qwer-q.brokerLabels" . | nindent 20 }}
      {{- end }}
      containers:
        - name: broker
          image: {{ include "qwer-q.image" . }}
          args:
            - serve
            {{- if $isCluster }}
            - --cluster-node-id=$(POD_INDEX)
            - --cluster-advertise={{ $name }}-$(POD_INDEX).{{ $domain }}
            # Each node asks the others first, so one that has lost its volume begins no second cluster.
            - --cluster-bootstrap=true
            - --cluster-peers=1={{ $name }}-1.{{ $domain }}:9878,2={{ $name }}-2.{{ $domain }}:9878,3={{ $name }}-3.{{ $domain }}:9878
            {{- end }}
            {{- if .Values.tlsSecret }}
            - --tls-cert=/tls/tls.crt
            - --tls-key=/tls/tls.key
            {{- if $isCluster }}
            - --tls-cluster-ca=/tls/ca.crt
            {{- end }}
            {{- end }}
            {{- with .Values.sqsPort }}
            - --sqs-port={{ int . }}
            {{- end }}
            {{- with .Values.grpcPort }}
            - --grpc-port={{ int . }}
            {{- end }}
            {{- include "qwer-q.settings" . | nindent 12 }}
          env:
            - name: POD_INDEX
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
            # Commands in the pod ask its own broker. The service leads to any node, and to none while no node leads.
            - name: QWERQ_BROKER
              value: {{ include "qwer-q.scheme" . }}{{ $name }}-$(POD_INDEX).{{ $domain }}:9876
            {{- include "qwer-q.env" . | nindent 12 }}
          ports:
            - { name: broker, containerPort: 9876 }
            - { name: http, containerPort: 9877 }
            - { name: cluster, containerPort: 9878 }
            {{- with .Values.sqsPort }}
            - { name: sqs, containerPort: {{ int . }} }
            {{- end }}
            {{- with .Values.grpcPort }}
            - { name: grpc, containerPort: {{ int . }} }
            {{- end }}
          # /healthz answers during recovery too, so a long start needs no startup probe.
          livenessProbe:
            httpGet: { path: /healthz, port: http, scheme: {{ $scheme }} }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: http, scheme: {{ $scheme }} }
            periodSeconds: 3
            timeoutSeconds: 3
          resources: {{ toJson .Values.resources }}
          securityContext:
            {{- include "qwer-q.containerSecurity" . | nindent 12 }}
          volumeMounts:
            - { name: data, mountPath: /data }
            # `queue load` copies a piped dump to a temporary file, and the root file system is read-only.
            - { name: tmp, mountPath: /tmp }
            {{- if .Values.tlsSecret }}
            - { name: tls, mountPath: /tls, readOnly: true }
            {{- end }}
      volumes:
        - name: tmp
          emptyDir: {}
        {{- if .Values.tlsSecret }}
        - name: tls
          secret:
            secretName: {{ quote .Values.tlsSecret }}
            # The files belong to root and to fsGroup.
            defaultMode: 0440
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ quote .Values.storage.size }}
