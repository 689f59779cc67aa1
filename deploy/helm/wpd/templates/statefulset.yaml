{{- /* The StatefulSet of a cluster, or the Deployment of a stateless node. They share most of the pod. */}}
{{- include "wpd.validate" . }}
{{- $name := include "wpd.name" . }}
{{- $stateless := .Values.stateless }}
{{- $replicas := include "wpd.replicas" . | int }}
{{- $host := printf "$(POD_NAME).%s" (include "wpd.podDomain" .) }}
{{- $externalName := "$(POD_NAME)" }}
{{- if $stateless }}
{{- $host = include "wpd.serviceHost" . }}
{{- $externalName = printf "%s-0" $name }}
{{- end }}
{{- $encryption := .Values.encryption | default dict }}
{{- $external := include "wpd.kafkaExternal" . | fromYaml }}
{{- $scheme := .Values.tls.secret | empty | ternary "HTTP" "HTTPS" -}}
apiVersion: apps/v1
kind: {{ if $stateless }}Deployment{{ else }}StatefulSet{{ end }}
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "wpd.labels" . | nindent 4 }}
spec:
  replicas: {{ $replicas }}
  {{- if $stateless }}
  # Unlike a StatefulSet, a Deployment replaces the pod of a machine that does not answer.
  # The old pod is deleted first: with a surge, its superseded container would be restarted and take the
  # bucket back. Recreate would wait until all old pods are gone, and that of a dead machine never goes.
  strategy:
    type: RollingUpdate
    rollingUpdate: {maxSurge: 0, maxUnavailable: 1}
  {{- else }}
  serviceName: {{ include "wpd.headless" . }}
  # A pod is ready only with a majority, so the first must not wait to be ready alone.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
  {{- end }}
  selector:
    matchLabels:
      {{- include "wpd.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "wpd.selector" . | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations:
        checksum/config: {{ include "wpd.config" . | sha256sum | quote }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: {{ include "wpd.serviceAccount" . | quote }}
      # wpd does not call the Kubernetes API. Workload identity mounts a token of its own.
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ add .Values.closeTimeoutSeconds 15 }}
      {{- range $field, $value := dict "securityContext" .Values.podSecurityContext "imagePullSecrets" .Values.imagePullSecrets "nodeSelector" .Values.nodeSelector "tolerations" .Values.tolerations "priorityClassName" .Values.priorityClassName }}
      {{- with $value }}
      {{- dict $field . | toYaml | nindent 6 }}
      {{- end }}
      {{- end }}
      {{- if $stateless }}
      # The certificate names the Service. This lets a command in the pod reach the node while it is not ready.
      hostAliases:
        - {ip: 127.0.0.1, hostnames: [{{ $host | quote }}]}
      {{- else }}
      affinity:
        podAntiAffinity:
          {{- $apart := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (include "wpd.selector" . | fromYaml)) }}
          {{- if eq .Values.spread.machines "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            {{- list $apart | toYaml | nindent 12 }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            {{- list (dict "weight" 100 "podAffinityTerm" $apart) | toYaml | nindent 12 }}
          {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: {{ eq .Values.spread.zones "required" | ternary "DoNotSchedule" "ScheduleAnyway" }}
          labelSelector:
            matchLabels:
              {{- include "wpd.selector" . | nindent 14 }}
      {{- end }}
      containers:
        - name: wpd
          image: {{ include "wpd.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [serve]
          env:
            {{- if not $stateless }}
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            {{- end }}
            - name: WPD_CONFIG
              value: /etc/wpd/config/wpd.yaml
            {{- if $stateless }}
            # Empty unsets the image's own variable, with which a stateless node does not start.
            - name: WPD_DATA_DIR
              value: ""
            {{- else }}
            - name: WPD_NODE_ID
              value: $(POD_NAME)
            # A variable, because the image's own would override the file.
            - name: WPD_DATA_DIR
              value: /var/lib/wpd/node
            {{- end }}
            # A reference, so that the first upgrade restarts no pod for it. It is not in the file,
            # which the pods of an older image read too if they restart during an upgrade.
            - name: WPD_REQUIRE_EXISTING
              valueFrom: {configMapKeyRef: {name: {{ $name }}, key: require_existing, optional: true}}
            {{- if not $stateless }}
            # Empty, and so unset, where Kubernetes does not copy the machine's zone to the pod.
            - name: WPD_ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            - name: WPD_ADVERTISE_LISTEN
              value: {{ $host }}:7070
            - name: WPD_ADVERTISE_RAFT_LISTEN
              value: {{ $host }}:7071
            # Gossip resolves its own name once, when DNS may still have the previous pod's
            # address. The brackets suit IPv4 and IPv6.
            - name: WPD_ADVERTISE_GOSSIP_LISTEN
              value: "[$(POD_IP)]:7072"
            - name: WPD_ADVERTISE_HTTP_LISTEN
              value: {{ $host }}:7073
            {{- end }}
            {{- if (.Values.kafka).enabled }}
            - name: WPD_ADVERTISE_KAFKA_LISTEN
              value: {{ $host }}:9092
            {{- end }}
            {{- if $external.domain }}
            - name: WPD_ADVERTISE_KAFKA_LISTENERS
              value: external={{ $externalName }}.{{ $external.domain }}:{{ int $external.port }}
            {{- end }}
            # With this and the TLS variables, a command in kubectl exec needs no flags.
            - name: WPD_ADDR
              value: {{ $host }}:7070
            {{- if .Values.tls.secret }}
            {{- $pair := .Values.tls.perNode | ternary "$(POD_NAME)" "tls" }}
            - name: WPD_TLS_CA
              value: /etc/wpd/tls/ca.crt
            - name: WPD_TLS_CERT
              value: /etc/wpd/tls/{{ $pair }}.crt
            - name: WPD_TLS_KEY
              value: /etc/wpd/tls/{{ $pair }}.key
            {{- end }}
            {{- with $encryption.keyStore }}
            - name: WPD_KEY_STORE
              value: {{ . | quote }}
            {{- end }}
            {{- if $encryption.masterKeySecret }}
            - name: WPD_MASTER_KEY_FILE
              value: /etc/wpd/master/master.key
            {{- end }}
            {{- with $encryption.masterKeyURL }}
            - name: WPD_MASTER_KEY_URL
              value: {{ . | quote }}
            {{- end }}
            {{- with .Values.env }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- with .Values.envFrom }}
          envFrom:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          ports:
            - {name: grpc, containerPort: 7070}
            {{- if not $stateless }}
            - {name: raft, containerPort: 7071}
            - {name: gossip, containerPort: 7072}
            - {name: gossip-udp, containerPort: 7072, protocol: UDP}
            {{- end }}
            - {name: http, containerPort: 7073}
            {{- if (.Values.kafka).enabled }}
            - {name: kafka, containerPort: 9092}
            {{- end }}
            {{- if $external.domain }}
            - {name: kafka-external, containerPort: 9094}
            {{- end }}
          # /healthz answers while the node waits for the others or reads its metadata, so no startup probe is needed.
          livenessProbe:
            httpGet: {path: /healthz, port: http, scheme: {{ $scheme }}}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # /readyz waits up to 2 s for the leader and 3 s for the bucket.
          readinessProbe:
            httpGet: {path: /readyz, port: http, scheme: {{ $scheme }}}
            {{- if not $stateless }}
            # Lets DNS caches learn a pod's new address before the next pod stops. minReadySeconds
            # cannot do that: evictions ignore it, and so does Kubernetes up to 1.33 for parallel pods.
            initialDelaySeconds: 30
            {{- end }}
            periodSeconds: 5
            timeoutSeconds: 6
            failureThreshold: 2
          {{- with .Values.resources }}
          resources:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts:
            {{- if not $stateless }}
            - {name: data, mountPath: /var/lib/wpd}
            - {name: journal, mountPath: /var/lib/wpd-journal}
            {{- end }}
            - {name: tmp, mountPath: /tmp}
            - {name: config, mountPath: /etc/wpd/config, readOnly: true}
            {{- if .Values.tls.secret }}
            # Without subPath, so that renewed files reach the running node.
            - {name: tls, mountPath: /etc/wpd/tls, readOnly: true}
            - {name: keys, mountPath: /etc/wpd/keys, readOnly: true}
            {{- end }}
            {{- if $encryption.masterKeySecret }}
            - {name: master-key, mountPath: /etc/wpd/master, readOnly: true}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: tmp
          emptyDir: {}
        - name: config
          configMap: {name: {{ $name }}}
        {{- if .Values.tls.secret }}
        # Only the listed keys are mounted, so a ca.key in the Secret never reaches a pod.
        - name: tls
          secret:
            secretName: {{ .Values.tls.secret | quote }}
            defaultMode: 288 # 0440: root owns the files, and the node reads them through fsGroup
            items:
              - {key: ca.crt, path: ca.crt}
              {{- range $i := until (.Values.tls.perNode | ternary $replicas 1) }}
              {{- $pair := $.Values.tls.perNode | ternary (printf "%s-%d" $name $i) "tls" }}
              - {key: {{ $pair }}.crt, path: {{ $pair }}.crt}
              - {key: {{ $pair }}.key, path: {{ $pair }}.key}
              {{- end }}
        - name: keys
          secret:
            secretName: {{ .Values.tls.keysSecret | default .Values.tls.secret | quote }}
            defaultMode: 288
            items:
              {{- if not $stateless }}
              - {key: gossip.key, path: gossip.key}
              {{- end }}
              - {key: root.token, path: root.token}
        {{- end }}
        {{- with $encryption.masterKeySecret }}
        - name: master-key
          secret:
            secretName: {{ . | quote }}
            defaultMode: 288
            items:
              - {key: master.key, path: master.key}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  {{- if not $stateless }}
  volumeClaimTemplates:
    {{- range $volume, $claim := .Values.persistence }}
    - metadata:
        name: {{ $volume }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $claim.storageClass }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ $claim.size | quote }}
    {{- end }}
  {{- end }}
