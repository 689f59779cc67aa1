{{/* A size in the syntax of wpd or Kubernetes, in bytes; takes (list NAME VALUE). */}}
{{- define "wpd.bytes" -}}
{{- $text := last . | toString | lower | replace "," "" | nospace -}}
{{- $number := regexFind "^[0-9]*\\.?[0-9]+(e\\+?[0-9]+)?" $text -}}
{{- $unit := trimPrefix $number $text | trimSuffix "b" -}}
{{- $units := dict "" 1 "k" 1e3 "m" 1e6 "g" 1e9 "t" 1e12 "ki" 1024 "mi" 1048576 "gi" 1073741824 "ti" 1099511627776 -}}
{{- if not (and $number (hasKey $units $unit)) -}}
{{- fail (printf "%s is %q; want a size such as 512Mi" (first .) (last . | toString)) -}}
{{- end -}}
{{- mulf $number (get $units $unit) | int64 -}}
{{- end -}}

{{/* A node shrinks its caches to make room for its listeners within this sum. It does not shrink its buffers. */}}
{{- define "wpd.validateMemory" -}}
{{- $c := merge (dict) (.Values.config | default dict) -}}
{{- $size := dict -}}
{{- range $key, $default := dict "buffer" 0 "fragment_size" "8MiB" "cache" "96MiB" "prefetch_total" "64MiB" -}}
{{- $_ := include "wpd.bytes" (list (print "config." $key) (dig $key $default $c)) | int64 | set $size $key -}}
{{- end -}}
{{- $buffer := $size.buffer | default (max (mul 24 1048576) (mul (add (dig "window" 8 $c) 4) $size.fragment_size)) -}}
{{- $need := add $buffer (min $buffer (mul 256 1048576)) $size.cache $size.prefetch_total (mul 160 1048576) -}}
{{- with dig "limits" "memory" "" (.Values.resources | default dict) -}}
{{- if lt (include "wpd.bytes" (list "resources.limits.memory" .) | int64) $need -}}
{{- fail (printf "resources.limits.memory is %v; want at least %dMi, which is buffer + the buffer of journal logs + cache + prefetch_total + 160 MiB. docs/operations/cost.md#sizing recommends more than this minimum for journal logs" . (div (add $need 1048575) 1048576)) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* A CPU quantity in thousandths of a core; empty if it has another form than 2, 0.5 or 500m. */}}
{{- define "wpd.milliCPU" -}}
{{- if regexMatch "^[0-9]*\\.?[0-9]+m?$" (toString .) -}}
{{- mulf (toString . | trimSuffix "m") (hasSuffix "m" (toString .) | ternary 1 1000) | ceil | int64 -}}
{{- end -}}
{{- end -}}

{{/* Kubernetes rejects a request above its limit, and Helm keeps the default requests if only limits are set. Unusual quantities are left to Kubernetes. */}}
{{- define "wpd.validateRequests" -}}
{{- $requests := (.Values.resources).requests | default dict -}}
{{- $limits := (.Values.resources).limits | default dict -}}
{{- $above := "" -}}
{{- if and $limits.memory (regexMatch "^[0-9]*\\.?[0-9]+(e\\+?[0-9]+|[kMGT]|[KMGT]i)?$" (toString $requests.memory)) -}}
{{- $request := include "wpd.bytes" (list "resources.requests.memory" $requests.memory) | int64 -}}
{{- $limit := include "wpd.bytes" (list "resources.limits.memory" $limits.memory) | int64 -}}
{{- if gt $request $limit -}}
{{- $above = "memory" -}}
{{- end -}}
{{- end -}}
{{- $cpuLimit := include "wpd.milliCPU" (toString $limits.cpu) | int64 -}}
{{- if and $cpuLimit (gt (include "wpd.milliCPU" (toString $requests.cpu) | int64) $cpuLimit) -}}
{{- $above = "cpu" -}}
{{- end -}}
{{- with $above -}}
{{- fail (printf "resources.requests.%s is %v, above the limit of %v, which Kubernetes rejects: lower the request too" . (get $requests .) (get $limits .)) -}}
{{- end -}}
{{- end -}}

{{/* This checks the joined name, because a repository that ends in @sha256 with the digest as its tag is valid. */}}
{{- define "wpd.validateImage" -}}
{{- $image := include "wpd.image" . -}}
{{- if not .Values.image.repository -}}
{{- fail "image.repository is required: no image is published, so build the Dockerfile and push it to your registry" -}}
{{- else if not (regexMatch "^[^:@]+(:[^:@]+)?(@[^:@]+:[^:@]+)?$" (splitList "/" $image | last)) -}}
{{- fail (printf "image.repository and image.tag give the invalid name %q: put only REGISTRY/NAME into image.repository, and TAG or TAG@sha256:DIGEST into image.tag" $image) -}}
{{- end -}}
{{- end -}}

{{/*
A node refuses the bucket of the other mode, but only after an upgrade has stopped the pods that served it.
This check fails before that. lookup finds nothing in "helm template".
*/}}
{{- define "wpd.validateSameMode" -}}
{{- $installed := lookup "v1" "ConfigMap" .Release.Namespace (include "wpd.name" .) | dig "data" "wpd.yaml" "" -}}
{{- if $installed -}}
{{- $wasStateless := regexMatch "(?m)^stateless: true$" $installed -}}
{{- if ne $wasStateless (eq (toString .Values.stateless) "true") -}}
{{- $mode := ternary "a stateless node" "a cluster" $wasStateless -}}
{{- fail (printf "this release runs %s, and an upgrade cannot move its metadata: keep stateless=%t, or see \"Change the mode\" in docs/operations/kubernetes.md" $mode $wasStateless) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- define "wpd.validateCluster" -}}
{{- $replicas := include "wpd.replicas" . | int -}}
{{- if or (lt $replicas 3) (eq (mod $replicas 2) 0) -}}
{{- fail (printf "replicas is %d; want an odd number, at least 3: fewer nodes tolerate no failure, and an even number tolerates no more failures than the odd one below it. For a single node, set stateless=true" $replicas) -}}
{{- end -}}
{{- /* Kubernetes stops the surplus pods at once, and they may be a majority of the voters. A removed node is not ready. */ -}}
{{- $ready := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "wpd.name" .) | dig "status" "readyReplicas" 0 | int -}}
{{- if gt $ready $replicas -}}
{{- fail (printf "replicas is %d, but %d nodes are ready: keep their number, or first remove the surplus nodes from the cluster; see \"Scale\" in docs/operations/kubernetes.md" $replicas $ready) -}}
{{- end -}}
{{- if hasKey (.Values.config | default dict) "allow_missing_keys" -}}
{{- fail "config.allow_missing_keys is only for a stateless node; remove it" -}}
{{- end -}}
{{- end -}}

{{- define "wpd.validateStateless" -}}
{{- $config := .Values.config | default dict -}}
{{- $replicas := include "wpd.replicas" . | int -}}
{{- if not (has $replicas (list 0 1)) -}}
{{- fail (printf "replicas is %d; want 1 with stateless=true, or 0 to stop the node, because each instance takes the bucket over from the others. For several nodes, remove stateless" $replicas) -}}
{{- end -}}
{{- if .Values.tls.perNode -}}
{{- fail "tls.perNode is only for a cluster: remove it, and put the stateless node's certificate into tls.crt and tls.key" -}}
{{- end -}}
{{- range $volume, $claim := .Values.persistence -}}
{{- if or $claim.storageClass (ne $claim.size "4Gi") -}}
{{- fail (printf "persistence.%s is set, but a stateless node has no volume: remove it. For journals, set config.journal_buckets" $volume) -}}
{{- end -}}
{{- end -}}
{{- range $key := list "voters" "remove_dead_after" "lease_ttl" "no_early_verdicts" "moves_per_second" -}}
{{- if hasKey $config $key -}}
{{- fail (printf "config.%s is only for a cluster, and has no effect with stateless=true; remove it" $key) -}}
{{- end -}}
{{- end -}}
{{- if hasKey $config "journal_size" -}}
{{- fail "config.journal_size is for journals on disks, which a stateless node lacks: remove it, and set config.journal_buckets" -}}
{{- end -}}
{{- $journals := $config.journal_buckets | default list | join "," | trim -}}
{{- if has $journals (list "" "none") -}}
{{- if eq (toString $config.kafka_group_journal) "true" -}}
{{- fail "config.kafka_group_journal needs config.journal_buckets with stateless=true" -}}
{{- end -}}
{{- else -}}
{{- range splitList "," $journals -}}
{{- if not (regexMatch "^(s3|gs|azblob)://[^/?]" (trim .)) -}}
{{- fail "each of config.journal_buckets must be s3://NAME, gs://NAME or azblob://NAME: a directory would be lost with the pod, and acknowledged entries with it" -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* values.schema.json checks keys and types. These checks need an explanation, or more than one value. */}}
{{- define "wpd.validate" -}}
{{- $v := .Values -}}
{{- $name := include "wpd.name" . -}}
{{- if or (gt (len $name) 52) (not (regexMatch "^[a-z]([-a-z0-9]*[a-z0-9])?$" $name)) -}}
{{- fail (printf "the name %q cannot name a StatefulSet and its Services; set fullnameOverride to at most 52 of a-z, 0-9 and -, starting with a letter" $name) -}}
{{- end -}}
{{- include "wpd.validateImage" . -}}
{{- if not $v.bucket -}}
{{- fail "bucket is required, for example s3://our-wal?region=eu-central-1" -}}
{{- else if not (regexMatch "^(s3|gs|azblob)://[^/?]" $v.bucket) -}}
{{- fail "bucket must be s3://NAME, gs://NAME or azblob://NAME: all nodes need the same bucket, and file:// or mem:// would be lost with the pod" -}}
{{- end -}}
{{- include "wpd.validateSameMode" . -}}
{{- if $v.stateless -}}
{{- include "wpd.validateStateless" . -}}
{{- else -}}
{{- include "wpd.validateCluster" . -}}
{{- end -}}
{{- if not $v.tls.secret -}}
{{- if or $v.tls.perNode $v.tls.keysSecret (ne $v.tls.mode "require") -}}
{{- fail "tls.perNode, tls.keysSecret and tls.mode need tls.secret, the name of the Secret with the certificates" -}}
{{- else if not $v.insecure -}}
{{- fail "tls.secret is required: name the Secret with the certificates, or set insecure=true to let anyone who can reach a pod do everything" -}}
{{- end -}}
{{- else if and (eq $v.tls.mode "require") $v.insecure -}}
{{- fail "insecure has no effect with tls.secret and tls.mode=require; remove it" -}}
{{- else if and (ne $v.tls.mode "require") (not $v.insecure) -}}
{{- fail (printf "tls.mode=%s accepts connections without TLS, so it needs insecure=true" $v.tls.mode) -}}
{{- end -}}
{{- $external := include "wpd.kafkaExternal" . | fromYaml -}}
{{- if $external.domain -}}
{{- if not $v.kafka.enabled -}}
{{- fail "kafka.external.domain needs kafka.enabled=true" -}}
{{- else if and $external.sourceRanges (ne $external.type "LoadBalancer") -}}
{{- fail "kafka.external.sourceRanges has no effect unless kafka.external.type is LoadBalancer; remove it" -}}
{{- else if and $v.insecure (eq $external.type "LoadBalancer") (not $external.sourceRanges) -}}
{{- fail "with insecure=true, anyone who can reach a load balancer could read and delete every topic: require TLS, or set kafka.external.sourceRanges" -}}
{{- end -}}
{{- end -}}
{{- $e := $v.encryption | default dict -}}
{{- if not $e.keyStore -}}
{{- if or $e.masterKeySecret $e.masterKeyURL (eq (dig "encrypt_new_logs" false ($v.config | default dict) | toString) "true") -}}
{{- fail "encryption.keyStore is required with a master key and with config.encrypt_new_logs, for example s3://our-wal-keys?region=eu-central-1" -}}
{{- end -}}
{{- else if or (not (regexMatch "^(s3|gs|azblob)://[^/?]" $e.keyStore)) (eq $e.keyStore $v.bucket) -}}
{{- fail "encryption.keyStore must be s3://NAME, gs://NAME or azblob://NAME, apart from the bucket: all nodes need the same key store, and a directory would be lost with the pod" -}}
{{- else if eq (empty $e.masterKeySecret) (empty $e.masterKeyURL) -}}
{{- fail "encryption.keyStore needs either encryption.masterKeySecret or encryption.masterKeyURL" -}}
{{- end -}}
{{- if $v.serviceMonitor.enabled -}}
{{- if and $v.tls.secret (eq $v.tls.mode "require") (not $v.serviceMonitor.tokenSecret) -}}
{{- fail "serviceMonitor.tokenSecret is required with TLS: name a Secret whose key \"token\" holds the output of wpd token create prometheus --allow metrics" -}}
{{- else if and $v.serviceMonitor.tokenSecret (not $v.tls.secret) -}}
{{- fail "serviceMonitor.tokenSecret needs tls.secret: without TLS the token would travel in plain text" -}}
{{- end -}}
{{- end -}}
{{- if not (or $v.serviceAccount.create $v.serviceAccount.name) -}}
{{- fail "serviceAccount.name is required if serviceAccount.create is false" -}}
{{- else if and (not $v.serviceAccount.create) $v.serviceAccount.annotations -}}
{{- fail "serviceAccount.annotations has no effect if serviceAccount.create is false; annotate the existing account" -}}
{{- end -}}
{{- range $key := list "app.kubernetes.io/name" "app.kubernetes.io/instance" -}}
{{- if hasKey ($v.podLabels | default dict) $key -}}
{{- fail (printf "podLabels must not set %s: the chart selects its pods by it" $key) -}}
{{- end -}}
{{- end -}}
{{- range $v.env -}}
{{- if hasPrefix "WPD_" .name -}}
{{- fail (printf "env must not set %s: put wpd's settings under config, where the chart can check them" .name) -}}
{{- end -}}
{{- end -}}
{{- include "wpd.validateMemory" . -}}
{{- include "wpd.validateRequests" . -}}
{{- end -}}
