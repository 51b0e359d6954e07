# Alert rules for Prometheus: each state of a node that needs an operator. They expect the scrape job `esker`.
# EskerUrgentProblem and EskerProblem together cover all kinds of problem in /status, also those of later releases.
groups:
  - name: esker
    rules:
      - alert: EskerUnreachable
        expr: up{job="esker"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer."
          description: "Start the node again. If its machine is gone for good, replace or forget it."

      - alert: EskerNoTargets
        expr: absent(up{job="esker"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus knows no node."
          description: "Check the scrape job `esker`."

      - alert: EskerRestarts
        expr: resets(esker_uptime_seconds[30m]) >= 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps restarting."
          description: "Read the end of its log, and check its memory limit."

      - alert: EskerOpensSlowly
        expr: esker_store_opening == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is still opening its store."
          description: "Check its disk. A restart begins the recovery again."

      - alert: EskerNotReady
        expr: esker_ready == 0 unless delta(esker_rebuild_records[5m]) > 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} takes no requests, and copies no data."
          description: "Its /readyz gives the reason."

      - alert: EskerUrgentProblem
        expr: sum without (severity) (esker_problems{kind=~"loss|read_only|damaged_table|requests_fail|other_cluster|certificate_unusable"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} reports {{ $labels.kind }}, which endangers data or requests."
          description: "Do what its console or `esker cluster status` says."

      - alert: EskerProblem
        expr: sum without (severity) (esker_problems{kind!~"loss|read_only|damaged_table|requests_fail|other_cluster|certificate_unusable"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reports {{ $labels.kind }}."
          description: "Do what its console or `esker cluster status` says."

      - alert: EskerUnsafeToStop
        expr: esker_safe_to_stop == 0
        for: 6h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has said for hours that no node may be stopped."
          description: "Its /safe-to-stop gives the reason. A join, a drain or a rebuild may be stuck."

      - alert: EskerDiskAlmostFull
        expr: esker_disk_free_bytes / esker_disk_size_bytes < 0.1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has less than a tenth of its disk left."
          description: "Enlarge the disk, remove old checkpoints, or add a node. A full disk stops writes."

      - alert: EskerDiskFillsUp
        expr: predict_linear(esker_disk_free_bytes[6h], 86400) < 0 and esker_disk_free_bytes / esker_disk_size_bytes < 0.4
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} will be full within a day."
          description: "Enlarge the disk, or add a node."

      - alert: EskerWritesStall
        expr: rate(esker_store_stalled_seconds_total[5m]) > 0.1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Writes at {{ $labels.instance }} wait for flushes or compactions."
          description: "Its console gives the reason. Use a faster disk or a larger `memory-budget`, or add a node."

      - alert: EskerCommandsFail
        expr: sum without (command) (rate(esker_command_errors_total[5m])) / sum without (command) (rate(esker_commands_total[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} answers over a tenth of its commands with an error."
          description: "Find the command in esker_command_errors_total, and its error in the client's log."

      - alert: EskerOverloaded
        expr: rate(esker_coordinator_shed_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses requests, because too many are open."
          description: "Use fewer clients, or add a node."

      - alert: EskerUnknownOutcomes
        expr: rate(esker_coordinator_unknown_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Writes through {{ $labels.instance }} keep ending with an unknown outcome."
          description: "Look for a slow disk or a bad link among the replicas."

      - alert: EskerRecordsDamaged
        expr: increase(esker_coordinator_healed_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has replaced unreadable records of a replica."
          description: "Run `esker verify` on the nodes, and replace a failing disk."

      - alert: EskerHintsDropped
        expr: increase(esker_hints_overflowed_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot keep more writes for another node."
          description: "Bring that node back. `esker cluster repair` then completes it at once."

      - alert: EskerDeletesWait
        expr: time() - (esker_oldest_delete_timestamp_seconds > 0) > 3600
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot free the space of deleted data."
          description: "Check the node for which esker_deletes_wait_for is 1."

      - alert: EskerClientsNearLimit
        expr: esker_connected_clients / esker_connected_clients_limit > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} will soon refuse connections."
          description: "Look for leaked connections in CLIENT LIST, or raise `max-clients`."

      - alert: EskerClientMemoryNearLimit
        expr: esker_client_memory_bytes / esker_client_memory_limit_bytes > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} will soon disconnect clients."
          description: "Look for clients that do not read their replies, or raise `client-memory`."

      - alert: EskerLoginsFail
        expr: rate(esker_auth_failures_total[5m]) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Logins at {{ $labels.instance }} keep failing."
          description: "Find the client. It has an old password, or guesses."

      - alert: EskerLogLinesLost
        expr: increase(esker_log_lost_lines_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot write its log."
          description: "Check what reads its standard error."
