apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "wpd.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "wpd.labels" . | nindent 4 }}
data:
  wpd.yaml: |
    {{- include "wpd.config" . | nindent 4 }}
