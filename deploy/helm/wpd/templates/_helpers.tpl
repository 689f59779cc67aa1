{{/* The name of the StatefulSet or Deployment, and of the Service that has only ready pods. */}}
{{- define "wpd.name" -}}
{{- .Values.fullnameOverride | default (ternary .Release.Name (printf "%s-wpd" .Release.Name) (contains "wpd" .Release.Name)) -}}
{{- end -}}

{{- define "wpd.replicas" -}}
{{- if not (kindIs "invalid" .Values.replicas) -}}
{{- int .Values.replicas -}}
{{- else if .Values.stateless -}}
1
{{- else -}}
3
{{- end -}}
{{- end -}}

{{- define "wpd.image" -}}
{{- .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion -}}
{{- end -}}

{{/* The name of the headless Service. */}}
{{- define "wpd.headless" -}}
{{- include "wpd.name" . }}-nodes
{{- end -}}

{{/* What follows a pod's name in its DNS name. */}}
{{- define "wpd.podDomain" -}}
{{- include "wpd.headless" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{- define "wpd.serviceHost" -}}
{{- include "wpd.name" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{/* The URLs of the Service. A node that needs no token serves HTTP only under names that it has been given. */}}
{{- define "wpd.serviceOrigins" -}}
{{- $name := include "wpd.name" . -}}
{{- $qualified := printf "%s.%s" $name .Release.Namespace -}}
{{- $origins := list -}}
{{- range $host := list $name $qualified (print $qualified ".svc") (include "wpd.serviceHost" .) -}}
{{- $origins = append $origins (printf "http://%s:7073" $host) -}}
{{- if $.Values.tls.secret -}}
{{- $origins = append $origins (printf "https://%s:7073" $host) -}}
{{- end -}}
{{- end -}}
{{- join "," $origins -}}
{{- end -}}

{{/* The first three pods at a port; takes (list $ PORT). The list does not depend on replicas, so scaling restarts no pod. */}}
{{- define "wpd.addresses" -}}
{{- $root := first . -}}
{{- range $i := until 3 -}}
{{- if $i }},{{ end }}{{ include "wpd.name" $root }}-{{ $i }}.{{ include "wpd.podDomain" $root }}:{{ last $ }}
{{- end -}}
{{- end -}}

{{- define "wpd.serviceAccount" -}}
{{- .Values.serviceAccount.name | default (include "wpd.name" .) -}}
{{- end -}}

{{- define "wpd.selector" -}}
app.kubernetes.io/name: wpd
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "wpd.labels" -}}
{{ include "wpd.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- end -}}

{{/* kafka.external as YAML. An upgrade with --reuse-values may lack the chart's defaults. */}}
{{- define "wpd.kafkaExternal" -}}
{{- merge (dict) ((.Values.kafka).external | default dict) (dict "port" 9094 "type" "LoadBalancer") | toYaml -}}
{{- end -}}

{{/* The settings that all nodes share. Those that differ are variables of the pod. */}}
{{- define "wpd.config" -}}
bucket: {{ .Values.bucket | quote }}
{{- if .Values.stateless }}
stateless: true
listen: 0.0.0.0:7070
{{- else }}
journal_dir: /var/lib/wpd-journal/journal
listen: 0.0.0.0:7070
raft_listen: 0.0.0.0:7071
gossip_listen: 0.0.0.0:7072
{{- end }}
http_listen: 0.0.0.0:7073
{{- if (.Values.kafka).enabled }}
kafka_listen: 0.0.0.0:9092
{{- end }}
{{- if ((.Values.kafka).external).domain }}
kafka_listeners: external=0.0.0.0:9094
{{- end }}
{{- if not .Values.stateless }}
join: {{ include "wpd.addresses" (list . 7072) }}
bootstrap_expect: 3
{{- end }}
close_timeout: {{ int .Values.closeTimeoutSeconds }}s
insecure: {{ .Values.insecure }}
{{- if .Values.tls.secret }}
tls_mode: {{ .Values.tls.mode }}
{{- if not .Values.stateless }}
gossip_key_file: /etc/wpd/keys/gossip.key
{{- end }}
root_token_file: /etc/wpd/keys/root.token
{{- end }}
{{- $config := merge (dict) (.Values.config | default dict) }}
{{- if and .Values.insecure $config.http_api }}
{{- $_ := list $config.http_cors_origin (include "wpd.serviceOrigins" .) | compact | join "," | set $config "http_cors_origin" }}
{{- end }}
{{- with $config }}
{{ toYaml . }}
{{- end }}
{{- end -}}
