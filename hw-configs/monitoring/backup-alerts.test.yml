# Run `promtool test rules backup-alerts.test.yml`. The cases are built like those of alerts.test.yml.
rule_files:
  - alerts.yml
evaluation_interval: 4m

tests:
  - name: PolluxBackupDown
    interval: 1m
    input_series:
      - series: up{job="pollux-backup", component="backup", instance="a"}
        values: 1x29 0x30
      - series: up{job="pollux", instance="b"}
        values: 0x60
      # This target is dropped, and the next one is replaced.
      - series: up{job="pollux-gone", component="backup", instance="c"}
        values: 1x29 stale
      - series: up{job="pollux-moved", component="backup", instance="d"}
        values: 1x29 stale
      - series: up{job="pollux-moved", component="backup", instance="e"}
        values: _x30 1x30
    promql_expr_test:
      - {eval_time: 28m, expr: 'ALERTS{alertname="PolluxBackupDown"}', exp_samples: []}
      - {eval_time: 60m, expr: 'ALERTS{alertname="PolluxNodeDown", instance="a"}', exp_samples: []}
      - eval_time: 60m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxBackupDown", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux-backup", component="backup", instance="a", severity="critical"}', value: 1}
          - {labels: '{job="pollux-gone", component="backup", instance="c", severity="critical"}', value: 1}

  - name: PolluxBackupOld
    interval: 1m
    input_series:
      - series: pollux_backup_age_seconds{job="pollux-backup", instance="a"}
        values: 10x29 70+60x30
    promql_expr_test:
      - {eval_time: 40m, expr: 'ALERTS{alertname="PolluxBackupOld"}', exp_samples: []}
      - eval_time: 60m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxBackupOld", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux-backup", instance="a", severity="critical"}', value: 1}

  - name: PolluxBackupIncomplete
    interval: 1m
    input_series:
      - series: pollux_backup_missing{job="pollux-backup", instance="a"}
        values: 0x29 2x30
    promql_expr_test:
      - {eval_time: 28m, expr: 'ALERTS{alertname="PolluxBackupIncomplete"}', exp_samples: []}
      - eval_time: 60m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxBackupIncomplete", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux-backup", instance="a", severity="critical"}', value: 1}

  - name: PolluxBackupRetentionFails
    interval: 1m
    input_series:
      - series: pollux_backup_retention_failing{job="pollux-backup", instance="a"}
        values: 0x29 1x70
    promql_expr_test:
      - {eval_time: 28m, expr: 'ALERTS{alertname="PolluxBackupRetentionFails"}', exp_samples: []}
      - eval_time: 100m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxBackupRetentionFails", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux-backup", instance="a", severity="warning"}', value: 1}

  - name: PolluxBackupMissedRecords
    interval: 1m
    input_series:
      - series: pollux_backup_findings_total{job="pollux-backup", instance="a", kind="truncated"}
        values: 0x29 1x100
      - series: pollux_backup_findings_total{job="pollux-backup", instance="a", kind="deleted"}
        values: 0+1x130
      # This backup has its finding before the first scrape.
      - series: pollux_backup_findings_total{job="pollux-backup", instance="b", kind="expired"}
        values: _x40 1x90
    promql_expr_test:
      - {eval_time: 28m, expr: 'ALERTS{alertname="PolluxBackupMissedRecords"}', exp_samples: []}
      - eval_time: 60m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxBackupMissedRecords", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux-backup", instance="a", kind="truncated", severity="warning"}', value: 1}
          - {labels: '{job="pollux-backup", instance="b", kind="expired", severity="warning"}', value: 1}
      - {eval_time: 120m, expr: 'ALERTS{alertname="PolluxBackupMissedRecords"}', exp_samples: []}
