apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "wpd.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "wpd.labels" . | nindent 4 }}
data:
  {{- $requireExisting := kindIs "bool" .Values.requireExisting | ternary .Values.requireExisting .Release.IsUpgrade }}
  # Empty counts as unset, which older images need too.
  require_existing: {{ $requireExisting | ternary "true" "" | quote }}
  wpd.yaml: |
    {{- include "wpd.config" . | nindent 4 }}
