# promtool test rules alerts_test.yml
# Each alert waits, and then fires for the node `ill`. Nothing fires for the node `well`, which comes close.
rule_files: [alerts.yml]
tests:
  - name: Unreachable
    interval: 1m
    input_series:
      - {series: 'up{job="esker", instance="ill"}', values: 0x30}
      - {series: 'up{job="esker", instance="well"}', values: 1 0 1x28}
    promql_expr_test:
      - {eval_time: 1m, expr: 'ALERTS{alertstate="firing", instance!=""}', exp_samples: []}
      - eval_time: 3m
        expr: sum without (job, alertstate) (ALERTS{alertstate="firing", instance!=""})
        exp_samples: [{labels: '{alertname="EskerUnreachable", instance="ill", severity="critical"}', value: 1}]

  - name: NoTargets
    interval: 1m
    promql_expr_test:
      - {eval_time: 4m, expr: 'ALERTS{alertstate="firing"}', exp_samples: []}
      - eval_time: 6m
        expr: sum without (job, alertstate) (ALERTS{alertstate="firing"})
        exp_samples: [{labels: '{alertname="EskerNoTargets", severity="critical"}', value: 1}]

  - name: Restarts
    interval: 1m
    input_series:
      - {series: 'esker_uptime_seconds{job="esker", instance="ill"}', values: 50 5 65 5 65 5+60x20}
      - {series: 'esker_uptime_seconds{job="esker", instance="well"}', values: 50 5+60x20}
    promql_expr_test:
      - {eval_time: 4m, expr: 'ALERTS{alertstate="firing", instance!=""}', exp_samples: []}
      - eval_time: 6m
        expr: sum without (job, alertstate) (ALERTS{alertstate="firing", instance!=""})
        exp_samples: [{labels: '{alertname="EskerRestarts", instance="ill", severity="warning"}', value: 1}]

  - name: OpensSlowly
    interval: 1m
    input_series:
      - {series: 'esker_store_opening{job="esker", instance="ill"}', values: 1x30}
      - {series: 'esker_store_opening{job="esker", instance="well"}', values: 1x5 0x25}
    promql_expr_test:
      - {eval_time: 14m, expr: 'ALERTS{alertstate="firing", instance!=""}', exp_samples: []}
      - eval_time: 16m
        expr: sum without (job, alertstate) (ALERTS{alertstate="firing", instance!=""})
        exp_samples: [{labels: '{alertname="EskerOpensSlowly", instance="ill", severity="warning"}', value: 1}]

  - name: NotReady
    interval: 1m
    input_series:
      - {series: 'esker_ready{job="esker", instance="ill"}', values: 0x30}
      - {series: 'esker_ready{job="esker", instance="well"}', values: 0x30}
      - {series: 'esker_rebuild_records{job="esker", instance="ill"}', values: 0x30}
      - {series: 'esker_rebuild_records{job="esker", instance="well"}', values: 0+1000x30}
    promql_expr_test:
      - {eval_time: 9m, expr: 'ALERTS{alertstate="firing", instance!=""}', exp_samples: []}
      - eval_time: 11m
        expr: sum without (job, alertstate) (ALERTS{alertstate="firing", instance!=""})
        exp_samples: [{labels: '{alertname="EskerNotReady", instance="ill", severity="critical"}', value: 1}]

  - name: UrgentProblem
    interval: 1m
    input_series:
      - {series: 'esker_problems{kind="loss", severity="unsafe_to_stop", job="esker", instance="ill"}', values: 1x30}
      - {series: 'esker_problems{kind="loss", severity="unsafe_to_stop", job="esker", instance="well"}', values: 1 stale}
    promql_expr_test:
      - {eval_time: 0m, expr: 'ALERTS{alertstate="firing", instance!=""}', exp_samples: []}
      - eval_time: 2m
        expr: sum without (job, alertstate) (ALERTS{alertstate="firing", instance!=""})
        exp_samples: [{labels: '{alertname="EskerUrgentProblem", instance="ill", kind="loss", severity="critical"}', value: 1}]

  - name: Problem
    interval: 1m
    input_series:
      - {series: 'esker_problems{kind="node_down", severity="unsafe_to_stop", job="esker", instance="ill"}', values: 1x30}
      - {series: 'esker_problems{kind="node_down", severity="unsafe_to_stop", job="esker", instance="well"}', values: 1x5 stale}
    promql_expr_test:
      - {eval_time: 9m, expr: 'ALERTS{alertstate="firing", instance!=""}', exp_samples: []}
      - eval_time: 11m
        expr: sum without (job, alertstate) (ALERTS{alertstate="firing", instance!=""})
        exp_samples: [{labels: '{alertname="EskerProblem", instance="ill", kind="node_down", severity="warning"}', value: 1}]

  - name: UnsafeToStop
    interval: 1m
    input_series:
      - {series: 'esker_safe_to_stop{job="esker", instance="ill"}', values: 0x400}
      - {series: 'esker_safe_to_stop{job="esker", instance="well"}', values: 0x300 1x100}
    promql_expr_test:
      - {eval_time: 359m, expr: 'ALERTS{alertstate="firing", instance!=""}', exp_samples: []}
      - eval_time: 361m
        expr: sum without (job, alertstate) (ALERTS{alertstate="firing", instance!=""})
        exp_samples: [{labels: '{alertname="EskerUnsafeToStop", instance="ill", severity="warning"}', value: 1}]

  - name: DiskAlmostFull
    interval: 1m
    input_series:
      - {series: 'esker_disk_free_bytes{job="esker", instance="ill"}', values: 9x30}
      - {series: 'esker_disk_free_bytes{job="esker", instance="well"}', values: 11x30}
      - {series: 'esker_disk_size_bytes{job="esker", instance="ill"}', values: 100x30}
      - {series: 'esker_disk_size_bytes{job="esker", instance="well"}', values: 100x30}
    promql_expr_test:
      - {eval_time: 4m, expr: 'ALERTS{alertstate="firing", instance!=""}', exp_samples: []}
      - eval_time: 6m
        expr: sum without (job, alertstate) (ALERTS{alertstate="firing", instance!=""})
        exp_samples: [{labels: '{alertname="EskerDiskAlmostFull", instance="ill", severity="critical"}', value: 1}]

  - name: DiskFillsUp
    interval: 1m
    input_series:
      - {series: 'esker_disk_free_bytes{job="esker", instance="ill"}', values: 3000-10x90}
      - {series: 'esker_disk_free_bytes{job="esker", instance="well"}', values: 3000-1x90}
      - {series: 'esker_disk_size_bytes{job="esker", instance="ill"}', values: 10000x90}
      - {series: 'esker_disk_size_bytes{job="esker", instance="well"}', values: 10000x90}
    promql_expr_test:
      - {eval_time: 59m, expr: 'ALERTS{alertstate="firing", instance!=""}', exp_samples: []}
      - eval_time: 65m
        expr: sum without (job, alertstate) (ALERTS{alertstate="firing", instance!=""})
        exp_samples: [{labels: '{alertname="EskerDiskFillsUp", instance="ill", severity="warning"}', value: 1}]

  - name: WritesStall
    interval: 1m
    input_series:
      - {series: 'esker_store_stalled_seconds_total{job="esker", instance="ill"}', values: 0+30x30}
      - {series: 'esker_store_stalled_seconds_total{job="esker", instance="well"}', values: 0+1x30}
    promql_expr_test:
      - {eval_time: 14m, expr: 'ALERTS{alertstate="firing", instance!=""}', exp_samples: []}
      - eval_time: 20m
        expr: sum without (job, alertstate) (ALERTS{alertstate="firing", instance!=""})
        exp_samples: [{labels: '{alertname="EskerWritesStall", instance="ill", severity="warning"}', value: 1}]

  - name: CommandsFail
    interval: 1m
    input_series:
      - {series: 'esker_command_errors_total{command="set", job="esker", instance="ill"}', values: 0+15x30}
      - {series: 'esker_command_errors_total{command="set", job="esker", instance="well"}', values: 0+5x30}
      - {series: 'esker_commands_total{command="set", job="esker", instance="ill"}', values: 0+100x30}
      - {series: 'esker_commands_total{command="set", job="esker", instance="well"}', values: 0+100x30}
    promql_expr_test:
      - {eval_time: 9m, expr: 'ALERTS{alertstate="firing", instance!=""}', exp_samples: []}
      - eval_time: 12m
        expr: sum without (job, alertstate) (ALERTS{alertstate="firing", instance!=""})
        exp_samples: [{labels: '{alertname="EskerCommandsFail", instance="ill", severity="warning"}', value: 1}]

  - name: Overloaded
    interval: 1m
    input_series:
      - {series: 'esker_coordinator_shed_total{job="esker", instance="ill"}', values: 0+9x30}
      - {series: 'esker_coordinator_shed_total{job="esker", instance="well"}', values: 0 9x29}
    promql_expr_test:
      - {eval_time: 9m, expr: 'ALERTS{alertstate="firing", instance!=""}', exp_samples: []}
      - eval_time: 12m
        expr: sum without (job, alertstate) (ALERTS{alertstate="firing", instance!=""})
        exp_samples: [{labels: '{alertname="EskerOverloaded", instance="ill", severity="warning"}', value: 1}]

  - name: UnknownOutcomes
    interval: 1m
    input_series:
      - {series: 'esker_coordinator_unknown_total{job="esker", instance="ill"}', values: 0+9x30}
      - {series: 'esker_coordinator_unknown_total{job="esker", instance="well"}', values: 0 9x29}
    promql_expr_test:
      - {eval_time: 9m, expr: 'ALERTS{alertstate="firing", instance!=""}', exp_samples: []}
      - eval_time: 12m
        expr: sum without (job, alertstate) (ALERTS{alertstate="firing", instance!=""})
        exp_samples: [{labels: '{alertname="EskerUnknownOutcomes", instance="ill", severity="warning"}', value: 1}]

  - name: RecordsDamaged
    interval: 1m
    input_series:
      - {series: 'esker_coordinator_healed_total{job="esker", instance="ill"}', values: 0x5 1x25}
      - {series: 'esker_coordinator_healed_total{job="esker", instance="well"}', values: 1x30}
    promql_expr_test:
      - {eval_time: 5m, expr: 'ALERTS{alertstate="firing", instance!=""}', exp_samples: []}
      - eval_time: 7m
        expr: sum without (job, alertstate) (ALERTS{alertstate="firing", instance!=""})
        exp_samples: [{labels: '{alertname="EskerRecordsDamaged", instance="ill", severity="warning"}', value: 1}]

  - name: HintsDropped
    interval: 1m
    input_series:
      - {series: 'esker_hints_overflowed_total{job="esker", instance="ill"}', values: 0x5 1x25}
      - {series: 'esker_hints_overflowed_total{job="esker", instance="well"}', values: 1x30}
    promql_expr_test:
      - {eval_time: 5m, expr: 'ALERTS{alertstate="firing", instance!=""}', exp_samples: []}
      - eval_time: 7m
        expr: sum without (job, alertstate) (ALERTS{alertstate="firing", instance!=""})
        exp_samples: [{labels: '{alertname="EskerHintsDropped", instance="ill", severity="warning"}', value: 1}]

  - name: DeletesWait
    interval: 1m
    input_series:
      - {series: 'esker_oldest_delete_timestamp_seconds{job="esker", instance="ill"}', values: 1x120}
      - {series: 'esker_oldest_delete_timestamp_seconds{job="esker", instance="well"}', values: 0x120}
    promql_expr_test:
      - {eval_time: 89m, expr: 'ALERTS{alertstate="firing", instance!=""}', exp_samples: []}
      - eval_time: 95m
        expr: sum without (job, alertstate) (ALERTS{alertstate="firing", instance!=""})
        exp_samples: [{labels: '{alertname="EskerDeletesWait", instance="ill", severity="warning"}', value: 1}]

  - name: ClientsNearLimit
    interval: 1m
    input_series:
      - {series: 'esker_connected_clients{job="esker", instance="ill"}', values: 95x30}
      - {series: 'esker_connected_clients{job="esker", instance="well"}', values: 85x30}
      - {series: 'esker_connected_clients_limit{job="esker", instance="ill"}', values: 100x30}
      - {series: 'esker_connected_clients_limit{job="esker", instance="well"}', values: 100x30}
    promql_expr_test:
      - {eval_time: 4m, expr: 'ALERTS{alertstate="firing", instance!=""}', exp_samples: []}
      - eval_time: 6m
        expr: sum without (job, alertstate) (ALERTS{alertstate="firing", instance!=""})
        exp_samples: [{labels: '{alertname="EskerClientsNearLimit", instance="ill", severity="warning"}', value: 1}]

  - name: ClientMemoryNearLimit
    interval: 1m
    input_series:
      - {series: 'esker_client_memory_bytes{job="esker", instance="ill"}', values: 95x30}
      - {series: 'esker_client_memory_bytes{job="esker", instance="well"}', values: 85x30}
      - {series: 'esker_client_memory_limit_bytes{job="esker", instance="ill"}', values: 100x30}
      - {series: 'esker_client_memory_limit_bytes{job="esker", instance="well"}', values: 100x30}
    promql_expr_test:
      - {eval_time: 4m, expr: 'ALERTS{alertstate="firing", instance!=""}', exp_samples: []}
      - eval_time: 6m
        expr: sum without (job, alertstate) (ALERTS{alertstate="firing", instance!=""})
        exp_samples: [{labels: '{alertname="EskerClientMemoryNearLimit", instance="ill", severity="warning"}', value: 1}]

  - name: LoginsFail
    interval: 1m
    input_series:
      - {series: 'esker_auth_failures_total{job="esker", instance="ill"}', values: 0+60x30}
      - {series: 'esker_auth_failures_total{job="esker", instance="well"}', values: 0+1x30}
    promql_expr_test:
      - {eval_time: 9m, expr: 'ALERTS{alertstate="firing", instance!=""}', exp_samples: []}
      - eval_time: 13m
        expr: sum without (job, alertstate) (ALERTS{alertstate="firing", instance!=""})
        exp_samples: [{labels: '{alertname="EskerLoginsFail", instance="ill", severity="warning"}', value: 1}]

  - name: LogLinesLost
    interval: 1m
    input_series:
      - {series: 'esker_log_lost_lines_total{job="esker", instance="ill"}', values: 0x5 1x25}
      - {series: 'esker_log_lost_lines_total{job="esker", instance="well"}', values: 1x30}
    promql_expr_test:
      - {eval_time: 5m, expr: 'ALERTS{alertstate="firing", instance!=""}', exp_samples: []}
      - eval_time: 7m
        expr: sum without (job, alertstate) (ALERTS{alertstate="firing", instance!=""})
        exp_samples: [{labels: '{alertname="EskerLogLinesLost", instance="ill", severity="warning"}', value: 1}]
