# For clients. A node that does not lead sends them to the leader.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "qwer-q.name" . | quote }}
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "qwer-q.labels" . | nindent 4 }}
spec:
  selector:
    {{- include "qwer-q.brokerLabels" . | nindent 4 }}
  ports:
    - { name: broker, port: 9876, targetPort: broker }
    - { name: http, port: 9877, targetPort: http }
    {{- with .Values.sqsPort }}
    - { name: sqs, port: {{ int . }}, targetPort: sqs }
    {{- end }}
    {{- with .Values.grpcPort }}
    - { name: grpc, port: {{ int . }}, targetPort: grpc }
    {{- end }}
---
# Gives each pod a name in DNS.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "qwer-q.name" . }}-nodes
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "qwer-q.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # The nodes must find each other before they are ready.
  publishNotReadyAddresses: true
  selector:
    {{- include "qwer-q.brokerLabels" . | nindent 4 }}
  ports:
    - { name: broker, port: 9876, targetPort: broker }
    - { name: http, port: 9877, targetPort: http }
    - { name: cluster, port: 9878, targetPort: cluster }
