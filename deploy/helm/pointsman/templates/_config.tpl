{{/* What the chart reads from the text in `config`. The daemon validates the rest. */}}

{{/* The listeners, as a YAML list. A Service publishes `containerPort` as `port`; `isDns` selects the Service. */}}
{{- define "pointsman.ports" -}}
{{- $listen := (fromYaml .Values.config).listen | default dict -}}
{{- range list
  (list "dns" "dns-udp" "UDP" 53) (list "dns" "dns-tcp" "TCP" 53) (list "tls" "dns-tls" "TCP" 853)
  (list "https" "dns-https" "TCP" 443) (list "quic" "dns-quic" "UDP" 853) (list "http" "http" "TCP" 0) (list "api" "api" "TCP" 0) -}}
{{- $key := index . 0 -}}
{{- $addresses := get $listen $key | default list -}}
{{- if kindIs "string" $addresses }}{{ $addresses = list $addresses }}{{ end -}}
{{- $ports := list -}}
{{- range $addresses -}}
{{- $port := regexFind "[0-9]+$" (toString .) | int -}}
{{- $isEverywhere := regexMatch `^(0\.0\.0\.0|\[::\]):[0-9]+$` (toString .) -}}
{{- if and (not $.Values.hostNetwork) (or (not $isEverywhere) (lt $port 1024)) -}}
{{- fail (printf "config: listen.%s has %v; a pod needs 0.0.0.0 or [::] with a port from 1024 on" $key .) -}}
{{- end -}}
{{- if and (eq $key "http") (not $isEverywhere) -}}
{{- fail (printf "config: listen.http has %v; the kubelet's probes need 0.0.0.0 or [::]" .) -}}
{{- end -}}
{{- $ports = append $ports $port | uniq -}}
{{- end -}}
{{- if gt (len $ports) 1 }}{{ fail (printf "config: listen.%s has several ports; use one" $key) }}{{ end -}}
{{- if $ports }}
- name: {{ index . 1 }}
  key: {{ $key }}
  protocol: {{ index . 2 }}
  containerPort: {{ first $ports }}
  port: {{ index . 3 | default (first $ports) }}
  isDns: {{ ne (index . 3) 0 }}
{{- else if has $key (list "dns" "http") -}}
{{- fail (printf "config: listen.%s is missing; use listen: {dns: [\"0.0.0.0:5353\"], http: \"0.0.0.0:8053\"}" $key) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* The scheme of `listen.http`. */}}
{{- define "pointsman.scheme" -}}
{{- if (((fromYaml .Values.config).api).http).tls }}https{{ else }}http{{ end -}}
{{- end -}}

{{/* Seconds until the pod is killed: `dns.shutdown_delay`, and 20 for running stages and the store. */}}
{{- define "pointsman.gracePeriod" -}}
{{- $delay := ((fromYaml .Values.config).dns).shutdown_delay | default "0s" | toString -}}
{{- if not (regexMatch "^([0-9]+(ms|s|m|h))+$" $delay) -}}
{{- fail (printf "config: dns.shutdown_delay is %s; use a duration such as 10s" $delay) -}}
{{- end -}}
{{- $start := toDate "2006-01-02" "2000-01-01" -}}
{{- sub (mustDateModify $delay $start | unixEpoch) (unixEpoch $start) | add 20 -}}
{{- end -}}

{{/* Refuses a configuration that cannot work in the chart's pods. */}}
{{- define "pointsman.validate" -}}
{{- $config := fromYaml .Values.config -}}
{{- with $config.Error }}{{ fail (printf "config is not valid YAML: %s" .) }}{{ end -}}
{{- if eq (toString $config.mode) "observe" -}}
{{- fail "config: with mode: observe no DNS is served, so a pod is never ready; use mode: answer" -}}
{{- end -}}
{{- if ($config.listen).proxy }}{{ fail "config: the chart has no Service for listen.proxy; remove it" }}{{ end -}}
{{- if ($config.listen).control }}{{ fail "config: remove listen.control; the socket is in /run/pointsman" }}{{ end -}}
{{- $paths := list ((($config.store).embedded).path) -}}
{{- range $config.zones }}{{ $paths = append $paths (.dnssec).directory }}{{ end -}}
{{- range compact $paths -}}
{{- if not (hasPrefix "/var/lib/pointsman/" (printf "%s/" (clean .))) -}}
{{- fail (printf "config: %s is not on the pod's volume, /var/lib/pointsman; remove that setting. DNSSEC keys cannot be in a Secret, because the daemon changes them" .) -}}
{{- end -}}
{{- end -}}
{{- include "pointsman.validateSites" . -}}
{{- include "pointsman.validateToken" . -}}
{{- include "pointsman.validateService" . -}}
{{- end -}}

{{- define "pointsman.validateService" -}}
{{- $service := .Values.service -}}
{{- if and $service.loadBalancerSourceRanges (ne $service.type "LoadBalancer") -}}
{{- fail "service.loadBalancerSourceRanges needs service.type: LoadBalancer" -}}
{{- end -}}
{{- range $service.sites -}}
{{- if and .nodePort (eq $service.type "ClusterIP") }}{{ fail "nodePort needs service.type: NodePort or LoadBalancer" }}{{ end -}}
{{- end -}}
{{- $isDual := hasSuffix "DualStack" ($service.ipFamilyPolicy | default "") -}}
{{- range $family, $address := dict "IPv4" "0.0.0.0:" "IPv6" "[::]:" -}}
{{- range $key, $addresses := pick ((fromYaml $.Values.config).listen | default dict) "dns" "tls" "https" "quic" -}}
{{- if and $addresses (or $isDual (has $family $service.ipFamilies)) (not (contains $address (toJson $addresses))) -}}
{{- fail (printf "config: the Service gets an %s address, so add \"%sPORT\" to listen.%s" $family $address $key) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* A region with `kubernetes` and no kubeconfig uses the pod's token, which is not mounted by default. */}}
{{- define "pointsman.validateToken" -}}
{{- if ne (include "pointsman.mountsToken" .) "true" -}}
{{- range $name, $region := (fromYaml .Values.config).regions -}}
{{- if and (hasKey ($region | default dict) "kubernetes") (not ($region.kubernetes).kubeconfig) -}}
{{- fail (printf "config: regions.%s.kubernetes has no kubeconfig, so it needs the pod's token; set rbac.watch for GlobalService objects, or serviceAccount.mountToken" $name) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- define "pointsman.validateSites" -}}
{{- $config := fromYaml .Values.config -}}
{{- $replicas := int .Values.replicas -}}
{{- $named := ($config.site).name -}}
{{- if and $named .Values.siteName }}{{ fail "both siteName and site.name in config are set; remove one" }}{{ end -}}
{{- if gt $replicas 1 -}}
{{- if or $named .Values.siteName -}}
{{- fail "with several replicas each site is named after its pod; remove siteName, and site.name from config" -}}
{{- end -}}
{{- if not (and ($config.store).etcd $config.sites) -}}
{{- fail "several replicas need sites and store.etcd in config, or each would decide alone" -}}
{{- end -}}
{{- end -}}
{{- if gt (len .Values.service.sites) $replicas }}{{ fail "service.sites has more entries than there are replicas" }}{{ end -}}
{{- with $sites := $config.sites -}}
{{- $isMapping := kindIs "map" $sites -}}
{{- range until $replicas -}}
{{- $site := $named | default $.Values.siteName | default (printf "%s-%d" (include "pointsman.name" $) .) | toString -}}
{{- $known := $sites -}}
{{- if $isMapping }}{{ $known = keys $sites }}{{ end -}}
{{- if not (has $site (toStrings $known)) -}}
{{- fail (printf "config: sites lacks %s, which this release runs; add it, or set siteName" $site) -}}
{{- end -}}
{{- if and $isMapping (get $sites $site | default dict).listen -}}
{{- fail (printf "config: sites.%s.listen is set, but all pods use the top-level listen; remove it" $site) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
