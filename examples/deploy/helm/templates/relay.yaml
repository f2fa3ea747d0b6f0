{{- /* After `helm upgrade --reuse-values`, the values may have no `relay`. */}}
{{- $relay := .Values.relay | default dict }}
{{- if $relay.databaseSecret }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "qwer-q.name" . }}-relay
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "qwer-q.relayLabels" . | nindent 4 }}
spec:
  replicas: {{ int $relay.replicas }}
  selector:
    matchLabels:
      {{- include "qwer-q.relayLabels" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "qwer-q.relayLabels" . | nindent 8 }}
      annotations: {{ toJson $relay.podAnnotations }}
    spec:
      {{- include "qwer-q.pod" . | nindent 6 }}
      containers:
        - name: relay
          image: {{ include "qwer-q.image" . }}
          args:
            - outbox
            - relay
            {{- range $relay.args }}
            - {{ replace "$" "$$" . | quote }}
            {{- end }}
          env:
            - name: QWERQ_BIND
              value: 0.0.0.0
            - name: QWERQ_METRICS_PORT
              value: "9879"
            - name: QWERQ_DATABASE_URL
              valueFrom:
                secretKeyRef:
                  name: {{ quote $relay.databaseSecret }}
                  key: url
            - name: QWERQ_BROKER
              value: {{ include "qwer-q.address" . | quote }}
            {{- $secrets := dict "tokenSecret" ($relay.tokenSecret | default .Values.tokenSecret) "tlsSecret" .Values.tlsSecret }}
            {{- include "qwer-q.env" (dict "Release" .Release "Values" $secrets) | nindent 12 }}
          ports:
            - { name: http, containerPort: 9879 }
          readinessProbe:
            httpGet: { path: /readyz, port: http }
            timeoutSeconds: 5
          livenessProbe:
            httpGet: { path: /healthz, port: http }
            timeoutSeconds: 5
          resources: {{ toJson $relay.resources }}
          securityContext:
            {{- include "qwer-q.containerSecurity" . | nindent 12 }}
          volumeMounts:
            {{- if .Values.tlsSecret }}
            - { name: tls, mountPath: /tls, readOnly: true }
            {{- end }}
            {{- if $relay.databaseTlsSecret }}
            - { name: database-tls, mountPath: /database-tls, readOnly: true }
            {{- end }}
      volumes:
        {{- if .Values.tlsSecret }}
        - name: tls
          secret:
            secretName: {{ quote .Values.tlsSecret }}
            items:
              - { key: ca.crt, path: ca.crt }
        {{- end }}
        {{- with $relay.databaseTlsSecret }}
        - name: database-tls
          secret:
            secretName: {{ quote . }}
            defaultMode: 0440
        {{- end }}
{{- end }}
