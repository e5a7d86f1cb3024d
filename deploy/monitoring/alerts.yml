# Prometheus alerting rules for Weir; list this file under rule_files. A camera is any stream configured with -source.
groups:
  - name: weir
    rules:
      - alert: CameraDown
        expr: max by (source, origin) (weir_passthrough_origin_up{source!=""}) == 0 unless on (source, origin) weir_passthrough_origin_password_refused == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Camera {{ $labels.source }} ({{ $labels.origin }}) is down"
          description: "No edge gets media from it. weir_stream_state and weir streams show the reason."
      - alert: CameraRefusesPassword
        expr: max by (source, origin) (weir_passthrough_origin_password_refused) == 1
        labels: {severity: warning}
        annotations:
          summary: "Camera {{ $labels.source }} ({{ $labels.origin }}) rejects the credentials"
          description: "Correct the user name and password in its -source URL."
      - alert: OriginDown
        expr: max by (origin) (weir_passthrough_origin_up{source=""}) == 0 unless on (origin) min by (origin) (weir_passthrough_origin_maintenance) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Origin {{ $labels.origin }} is down"
          description: "Viewers are served from the other origins and the cache. Run weir origins on an edge to see the reason."
      # An encoder that gives up looks like the end of an event. Name each stream that must always run like this:
      # - {record: "stream:must_run", expr: "vector(1)", labels: {stream: /live/main}}
      - alert: StreamStopped
        expr: stream:must_run unless on (stream) rate(weir_splitter_stream_received_bytes_total[2m]) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Stream {{ $labels.stream }} has stopped"
          description: "No edge receives media for it. Check its encoder."
      - alert: EdgeGone
        expr: up{job="weir"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Edge {{ $labels.instance }} is unreachable"
          description: "Prometheus cannot scrape it. Check the process, its -admin address and the admin token."
      - alert: EdgeUnready
        expr: weir_admin_ready == 0
        for: 10m # a restart with a full drain takes five minutes
        labels: {severity: critical}
        annotations:
          summary: "Edge {{ $labels.instance }} is not ready"
          description: "Load balancers send it no viewers. /readyz?verbose shows the reason."
      - alert: CertificateEnds
        # -tls.acme renews 30 days before expiry. Lower the threshold for certificates valid under three weeks.
        expr: weir_front_certificate_expiry_timestamp_seconds - time() < 7 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The TLS certificate of {{ $labels.instance }} expires within a week or is missing"
          description: "Replace the -tls.cert file. With -tls.acme, /readyz?verbose shows why the renewal fails."
      - alert: CacheDiskFails
        expr: weir_cache_disk_failing == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The cache of {{ $labels.instance }} cannot write to its disk"
          description: "Only the memory cache is in use, so origin load rises. Check the free space and permissions of -cache.dir."
      - alert: TimeshiftGaps
        expr: increase(weir_timeshift_lost_seconds_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The time-shift recordings of {{ $labels.instance }} have gaps"
          description: "The disk of -timeshift.dir is slow, full or failing. /api/v1/timeshift names the streams and the error."
      - alert: NoPlacesLeft
        expr: sum by (instance) (increase(weir_admission_refused_total{reason=~"full|no-bandwidth|overloaded"}[5m])) > 0
        labels: {severity: critical}
        annotations:
          summary: "Edge {{ $labels.instance }} is at capacity and rejects viewers"
          description: "Add an edge, or raise -admission.max-viewers or -admission.bandwidth if the machine has spare capacity."
      - alert: ViewersFail
        expr: sum by (instance, reason) (rate(weir_viewer_results_total{result="failed"}[2m])) / on (instance) group_left sum by (instance) (rate(weir_viewer_results_total{result!="rejected"}[2m])) > 0.02
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests at {{ $labels.instance }} fail with {{ $labels.reason }}"
          description: "weir alerts names the streams, and weir tail -failed shows the requests."
      - alert: OriginFails
        expr: sum by (origin) (rate(weir_passthrough_origin_results_total{result="failed",status!="none"}[2m])) / sum by (origin) (rate(weir_passthrough_origin_results_total[2m])) > 0.1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Origin {{ $labels.origin }} responds to {{ $value | humanizePercentage }} of the requests with an error"
          description: "Other origins may still hide that from viewers. Check its log."
      - alert: OriginSlow
        # The second condition leaves out cameras, which get few requests and may wait for a keyframe.
        expr: histogram_quantile(0.9, sum by (origin, le) (rate(weir_passthrough_origin_first_byte_seconds_bucket[5m]))) > 1 and sum by (origin) (rate(weir_passthrough_origin_first_byte_seconds_count[5m])) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Origin {{ $labels.origin }} takes over a second to begin a tenth of its responses"
          description: "Check its load and the link to it."
      - alert: EdgeHasProblem
        expr: weir_alerts_by_kind{kind!~"draining|origin_down|stream_failed|publisher_refused"} > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Edge {{ $labels.instance }} reports {{ $labels.kind }}"
          description: "weir alerts and the dashboard give the cause and the remedy."
