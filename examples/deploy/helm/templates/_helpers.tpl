{{/* The name of the release. A service needs a DNS label, and the name of the CronJob may have at most 52 characters. */}}
{{- define "qwer-q.name" -}}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,44}$" .Release.Name) -}}
{{- fail "choose a release name of at most 45 letters, digits and dashes that begins with a letter" -}}
{{- end -}}
{{- .Release.Name -}}
{{- end -}}

{{/* Kubernetes refuses a change of a selector, so these labels have no version. */}}
{{- define "qwer-q.labels" -}}
app.kubernetes.io/name: qwer-q
app.kubernetes.io/instance: {{ include "qwer-q.name" . | quote }}
{{- end -}}

{{/* The pods of backups must not get clients, or count for the disruption budget. */}}
{{- define "qwer-q.brokerLabels" -}}
{{ include "qwer-q.labels" . }}
app.kubernetes.io/component: broker
{{- end -}}

{{- define "qwer-q.relayLabels" -}}
{{ include "qwer-q.labels" . }}
app.kubernetes.io/component: relay
{{- end -}}

{{- define "qwer-q.image" -}}
{{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
{{- end -}}

{{- define "qwer-q.tokenSecret" -}}
{{ .Values.tokenSecret | default (printf "%s-token" .Release.Name) }}
{{- end -}}

{{/* What follows the name of a pod in DNS. */}}
{{- define "qwer-q.nodesDomain" -}}
{{ .Release.Name }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{- define "qwer-q.scheme" -}}
{{ if .Values.tlsSecret }}qwerqs://{{ end }}
{{- end -}}

{{/* The address for clients. */}}
{{- define "qwer-q.address" -}}
{{ include "qwer-q.scheme" . }}{{ .Release.Name }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}:9876
{{- end -}}

{{/* The broker reads the token from here. With these variables and QWERQ_BROKER, `qwer-q` commands in a pod need no flags. */}}
{{- define "qwer-q.env" -}}
- name: QWERQ_AUTH_TOKEN
  valueFrom:
    secretKeyRef:
      name: {{ include "qwer-q.tokenSecret" . | quote }}
      key: token
{{- if .Values.tlsSecret }}
- name: QWERQ_TLS_CA
  value: /tls/ca.crt
{{- end }}
{{- end -}}

{{/* What the pods of brokers, backups and relays share. */}}
{{- define "qwer-q.pod" -}}
automountServiceAccountToken: false
# A service named qwerq would set variables such as QWERQ_PORT.
enableServiceLinks: false
securityContext: {{ toJson .Values.podSecurityContext }}
imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
{{- end -}}

{{- define "qwer-q.containerSecurity" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities:
  drop: [ALL]
{{- end -}}

{{/* What the containers that delete files of backups share. */}}
{{- define "qwer-q.pruneContainer" -}}
image: {{ quote .Values.backup.pruneImage }}
resources: {{ toJson .Values.resources }}
securityContext:
  {{- include "qwer-q.containerSecurity" . | nindent 2 }}
volumeMounts:
  - { name: backups, mountPath: /backups }
{{- end -}}

{{/* The settings as flags. */}}
{{- define "qwer-q.settings" -}}
{{- range $key, $value := .Values.settings }}
{{- $flag := replace "_" "-" $key }}
{{- if regexMatch "^(port|metrics-port|data-dir|auth-token.*|tls-.*|cluster-(node-id|advertise|peers|bootstrap|data-dir))$" $flag }}
{{- fail (printf "remove settings.%s: the chart sets it" $key) }}
{{- end }}
{{- if and (eq $flag "sqs-port") $.Values.sqsPort }}
{{- fail (printf "remove settings.%s: sqsPort sets it" $key) }}
{{- end }}
{{- if and (eq $flag "grpc-port") $.Values.grpcPort }}
{{- fail (printf "remove settings.%s: grpcPort sets it" $key) }}
{{- end }}
{{- /* Helm would print 10000000 as 1e+07, and Kubernetes would expand $(NAME). */}}
{{- $text := kindIs "string" $value | ternary $value (toJson $value) | replace "$" "$$" }}
- {{ printf "--%s=%s" $flag $text | quote }}
{{- end }}
{{- end -}}

{{/*
Refuses an upgrade that would take the majority. Kubernetes restarts pod 3 first, whatever the state of the others, and no disruption budget
binds it. It goes on only when that pod is ready. So pod 3 may be down, as after a wrong setting. With two pods down, no majority is left to lose.
*/}}
{{- define "qwer-q.keepMajority" -}}
{{- $down := list }}
{{- range $ordinal := list 1 2 3 }}
{{- $name := printf "%s-%d" $.Release.Name $ordinal }}
{{- $pod := lookup "v1" "Pod" $.Release.Namespace $name }}
{{- $isReady := false }}
{{- range dig "status" "conditions" list $pod }}
{{- if and (eq .type "Ready") (eq .status "True") }}{{ $isReady = true }}{{ end }}
{{- end }}
{{- if or (not $isReady) (dig "metadata" "deletionTimestamp" "" $pod) }}{{ $down = append $down $name }}{{ end }}
{{- end }}
{{- if and (eq (len $down) 1) (ne (first $down) (printf "%s-3" .Release.Name)) }}
{{- fail (printf "pod %s is not ready, so the restart of another pod would stop the cluster. Upgrade when it is ready. If it needs the new values, upgrade with manualRestarts=true and delete that pod" (first $down)) }}
{{- end }}
{{- end -}}
