# Run `promtool test rules alerts.test.yml`. In each case, the series are healthy for 30 minutes, and then they are not.
rule_files:
  - alerts.yml
evaluation_interval: 4m

tests:
  - name: PolluxNodeDown
    interval: 1m
    input_series:
      - series: up{job="pollux", instance="a"}
        values: 1x29 0x30
      - series: up{job="other", instance="b"}
        values: 0x60
    promql_expr_test:
      - {eval_time: 28m, expr: 'ALERTS{alertname="PolluxNodeDown"}', exp_samples: []}
      - eval_time: 60m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxNodeDown", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux", instance="a", severity="critical"}', value: 1}

  - name: PolluxControlPlaneDown
    interval: 1m
    input_series:
      - series: pollux_controlplane_up{job="pollux", instance="a"}
        values: 1x29 0x30
    promql_expr_test:
      - {eval_time: 28m, expr: 'ALERTS{alertname="PolluxControlPlaneDown"}', exp_samples: []}
      - eval_time: 60m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxControlPlaneDown", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux", instance="a", severity="critical"}', value: 1}

  - name: PolluxNodeNotReady
    interval: 1m
    input_series:
      - series: pollux_ready{job="pollux", instance="a"}
        values: 1x29 0x30
    promql_expr_test:
      - {eval_time: 28m, expr: 'ALERTS{alertname="PolluxNodeNotReady"}', exp_samples: []}
      - eval_time: 60m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxNodeNotReady", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux", instance="a", severity="critical"}', value: 1}

  - name: PolluxNodeIll
    interval: 1m
    input_series:
      - series: pollux_ill_node{job="pollux", instance="a", broker="2", cause="full"}
        values: _x30 1x30
    promql_expr_test:
      - {eval_time: 28m, expr: 'ALERTS{alertname="PolluxNodeIll"}', exp_samples: []}
      - eval_time: 60m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxNodeIll", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux", broker="2", cause="full", severity="warning"}', value: 1}

  - name: PolluxNodeSymptom
    interval: 1m
    input_series:
      - series: pollux_node_symptom{job="pollux", instance="a", cause="full"}
        values: _x30 1x30
    promql_expr_test:
      - {eval_time: 28m, expr: 'ALERTS{alertname="PolluxNodeSymptom"}', exp_samples: []}
      - eval_time: 60m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxNodeSymptom", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux", instance="a", cause="full", severity="warning"}', value: 1}

  - name: PolluxDataPlaneRestarts
    interval: 1m
    input_series:
      - series: pollux_links_lost_total{job="pollux", instance="a"}
        values: 0x24 1x4 2+1x30
    promql_expr_test:
      - {eval_time: 28m, expr: 'ALERTS{alertname="PolluxDataPlaneRestarts"}', exp_samples: []}
      - eval_time: 60m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxDataPlaneRestarts", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux", instance="a", severity="warning"}', value: 1}

  - name: PolluxCoreBusy
    interval: 1m
    input_series:
      - series: pollux_loop_busy_seconds_total{job="pollux", instance="a", core="0"}
        values: 0+51x29 1536+57x30
      - series: pollux_loop_busy_seconds_total{job="pollux", instance="a", core="1"}
        values: 0+30x60
    promql_expr_test:
      - {eval_time: 28m, expr: 'ALERTS{alertname="PolluxCoreBusy"}', exp_samples: []}
      - eval_time: 60m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxCoreBusy", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux", instance="a", severity="warning"}', value: 1}

  - name: PolluxCertificateExpires
    interval: 1m
    input_series:
      - series: pollux_certificate_expiry_timestamp_seconds{job="pollux", instance="a", subject="CN=a"}
        values: 1211400x60
    promql_expr_test:
      - {eval_time: 28m, expr: 'ALERTS{alertname="PolluxCertificateExpires"}', exp_samples: []}
      - eval_time: 60m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxCertificateExpires", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux", instance="a", subject="CN=a", severity="warning"}', value: 1}

  - name: PolluxRevocationListExpires
    interval: 1m
    input_series:
      - series: pollux_revocation_list_expiry_timestamp_seconds{job="pollux", instance="a", issuer="CN=a"}
        values: 23400x60
    promql_expr_test:
      - {eval_time: 28m, expr: 'ALERTS{alertname="PolluxRevocationListExpires"}', exp_samples: []}
      - eval_time: 60m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxRevocationListExpires", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux", instance="a", issuer="CN=a", severity="critical"}', value: 1}

  - name: PolluxPortLinkDown
    interval: 1m
    input_series:
      - series: pollux_port_links_down{job="pollux", instance="a", core="0"}
        values: 0x29 1x30
    promql_expr_test:
      - {eval_time: 28m, expr: 'ALERTS{alertname="PolluxPortLinkDown"}', exp_samples: []}
      - eval_time: 60m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxPortLinkDown", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux", instance="a", severity="critical"}', value: 1}

  - name: PolluxPortMemberDown
    interval: 1m
    input_series:
      - series: pollux_port_members_down{job="pollux", instance="a", core="0"}
        values: 0x29 1x30
    promql_expr_test:
      - {eval_time: 28m, expr: 'ALERTS{alertname="PolluxPortMemberDown"}', exp_samples: []}
      - eval_time: 60m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxPortMemberDown", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux", instance="a", severity="warning"}', value: 1}

  - name: PolluxNoActiveController
    interval: 1m
    input_series:
      - series: pollux_active_controller{job="pollux", instance="a"}
        values: 1x29 0x30
      - series: pollux_active_controller{job="pollux", instance="b"}
        values: 0x60
    promql_expr_test:
      - {eval_time: 28m, expr: 'ALERTS{alertname="PolluxNoActiveController"}', exp_samples: []}
      - eval_time: 60m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxNoActiveController", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux", severity="critical"}', value: 1}

  - name: PolluxFrequentElections
    interval: 1m
    input_series:
      - series: pollux_quorum_epoch{job="pollux", instance="a"}
        values: 1x25 2+1x3 6+1x30
    promql_expr_test:
      - {eval_time: 28m, expr: 'ALERTS{alertname="PolluxFrequentElections"}', exp_samples: []}
      - eval_time: 60m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxFrequentElections", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux", severity="warning"}', value: 1}

  - name: PolluxBrokerFenced
    interval: 1m
    input_series:
      - series: pollux_fenced_brokers{job="pollux", instance="a"}
        values: 0x29 1x30
      - series: pollux_active_controller{job="pollux", instance="a"}
        values: 1x60
      - series: pollux_fenced_brokers{job="pollux", instance="cut-off"}
        values: 5x60
      - series: pollux_active_controller{job="pollux", instance="cut-off"}
        values: 0x60
    promql_expr_test:
      - {eval_time: 28m, expr: 'ALERTS{alertname="PolluxBrokerFenced"}', exp_samples: []}
      - eval_time: 60m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxBrokerFenced", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux", severity="warning"}', value: 1}

  - name: PolluxBalancingHeldBack
    interval: 1m
    input_series:
      - series: pollux_balance_held_back_topics{job="pollux", instance="a"}
        values: 0x29 2x30
    promql_expr_test:
      - {eval_time: 28m, expr: 'ALERTS{alertname="PolluxBalancingHeldBack"}', exp_samples: []}
      - eval_time: 60m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxBalancingHeldBack", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux", severity="warning"}', value: 1}

  - name: PolluxPartitionsOffline
    interval: 1m
    input_series:
      - series: pollux_offline_partitions{job="pollux", instance="a"}
        values: 0x29 1x30
      - series: pollux_active_controller{job="pollux", instance="a"}
        values: 1x60
      - series: pollux_offline_partitions{job="pollux", instance="cut-off"}
        values: 5x60
      - series: pollux_active_controller{job="pollux", instance="cut-off"}
        values: 0x60
    promql_expr_test:
      - {eval_time: 28m, expr: 'ALERTS{alertname="PolluxPartitionsOffline"}', exp_samples: []}
      - eval_time: 60m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxPartitionsOffline", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux", severity="critical"}', value: 1}

  - name: PolluxPartitionsUnderMinIsr
    interval: 1m
    input_series:
      - series: pollux_under_min_isr_partitions{job="pollux", instance="a"}
        values: 0x29 1x30
      - series: pollux_active_controller{job="pollux", instance="a"}
        values: 1x60
      - series: pollux_under_min_isr_partitions{job="pollux", instance="cut-off"}
        values: 5x60
      - series: pollux_active_controller{job="pollux", instance="cut-off"}
        values: 0x60
    promql_expr_test:
      - {eval_time: 28m, expr: 'ALERTS{alertname="PolluxPartitionsUnderMinIsr"}', exp_samples: []}
      - eval_time: 60m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxPartitionsUnderMinIsr", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux", severity="critical"}', value: 1}

  - name: PolluxUncleanElection
    interval: 1m
    input_series:
      - series: pollux_unclean_leader_elections_total{job="pollux", instance="a"}
        values: 3x54 4x5
    promql_expr_test:
      - {eval_time: 28m, expr: 'ALERTS{alertname="PolluxUncleanElection"}', exp_samples: []}
      - eval_time: 60m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxUncleanElection", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux", severity="critical"}', value: 1}

  - name: PolluxPartitionsAtMinIsr
    interval: 1m
    input_series:
      - series: pollux_at_min_isr_under_replicated_partitions{job="pollux", instance="a"}
        values: 0x29 1x30
      - series: pollux_active_controller{job="pollux", instance="a"}
        values: 1x60
    promql_expr_test:
      - {eval_time: 28m, expr: 'ALERTS{alertname="PolluxPartitionsAtMinIsr"}', exp_samples: []}
      - eval_time: 60m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxPartitionsAtMinIsr", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux", severity="warning"}', value: 1}

  - name: PolluxReassignmentStuck
    interval: 1m
    input_series:
      - series: pollux_reassigning_partitions{job="pollux", instance="a"}
        values: 0x9 5x19 4x390
      - series: pollux_active_controller{job="pollux", instance="a"}
        values: 1x420
    promql_expr_test:
      - {eval_time: 360m, expr: 'ALERTS{alertname="PolluxReassignmentStuck"}', exp_samples: []}
      - eval_time: 420m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxReassignmentStuck", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux", severity="warning"}', value: 1}

  - name: PolluxPartitionsUnderReplicated
    interval: 1m
    input_series:
      - series: pollux_under_replicated_partitions{job="pollux", instance="a", core="0"}
        values: 0x29 1x30
    promql_expr_test:
      - {eval_time: 28m, expr: 'ALERTS{alertname="PolluxPartitionsUnderReplicated"}', exp_samples: []}
      - eval_time: 60m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxPartitionsUnderReplicated", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux", severity="warning"}', value: 1}

  - name: PolluxFollowerFailed
    interval: 1m
    input_series:
      - series: pollux_follower_failed_partitions{job="pollux", instance="a", core="0"}
        values: 0x29 1x30
    promql_expr_test:
      - {eval_time: 28m, expr: 'ALERTS{alertname="PolluxFollowerFailed"}', exp_samples: []}
      - eval_time: 60m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxFollowerFailed", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux", instance="a", severity="warning"}', value: 1}

  - name: PolluxSpaceLow
    interval: 1m
    input_series:
      - series: pollux_namespace_taken_bytes{job="pollux", instance="a", core="0"}
        values: 80x29 81x30
      - series: pollux_namespace_capacity_bytes{job="pollux", instance="a", core="0"}
        values: 100x60
      - series: pollux_namespace_capacity_bytes{job="pollux", instance="a", core="1"}
        values: 0x60
    promql_expr_test:
      - {eval_time: 28m, expr: 'ALERTS{alertname="PolluxSpaceLow"}', exp_samples: []}
      - eval_time: 60m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxSpaceLow", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux", instance="a", severity="warning"}', value: 1}

  - name: PolluxDriveWear
    interval: 1m
    input_series:
      - series: pollux_drive_writes_per_day{job="pollux", instance="a"}
        values: 3x59 3.5x400
    promql_expr_test:
      - {eval_time: 58m, expr: 'ALERTS{alertname="PolluxDriveWear"}', exp_samples: []}
      - eval_time: 450m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxDriveWear", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux", instance="a", severity="warning"}', value: 1}

  - name: PolluxSpaceAlmostFull
    interval: 1m
    input_series:
      - series: pollux_namespace_taken_bytes{job="pollux", instance="a", core="0"}
        values: 95x29 96x30
      - series: pollux_namespace_capacity_bytes{job="pollux", instance="a", core="0"}
        values: 100x60
      - series: pollux_namespace_capacity_bytes{job="pollux", instance="a", core="1"}
        values: 0x60
    promql_expr_test:
      - {eval_time: 28m, expr: 'ALERTS{alertname="PolluxSpaceAlmostFull"}', exp_samples: []}
      - eval_time: 60m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxSpaceAlmostFull", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux", instance="a", severity="critical"}', value: 1}

  - name: PolluxDriveSpaceLow
    interval: 1m
    input_series:
      - series: pollux_drive_failed{job="pollux", instance="a", drive="/1"}
        values: 0x60
      - series: pollux_drive_failed{job="pollux", instance="a", drive="/2"}
        values: 0x60
      - series: pollux_drive_taken_bytes{job="pollux", instance="a", drive="/1"}
        values: 80x29 81x30
      - series: pollux_drive_capacity_bytes{job="pollux", instance="a", drive="/1"}
        values: 100x60
    promql_expr_test:
      - {eval_time: 28m, expr: 'ALERTS{alertname="PolluxDriveSpaceLow"}', exp_samples: []}
      - eval_time: 60m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxDriveSpaceLow", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux", instance="a", drive="/1", severity="warning"}', value: 1}

  - name: PolluxDriveAlmostFull
    interval: 1m
    input_series:
      - series: pollux_drive_failed{job="pollux", instance="a", drive="/1"}
        values: 0x60
      - series: pollux_drive_failed{job="pollux", instance="a", drive="/2"}
        values: 0x60
      - series: pollux_drive_taken_bytes{job="pollux", instance="a", drive="/1"}
        values: 95x29 96x30
      - series: pollux_drive_capacity_bytes{job="pollux", instance="a", drive="/1"}
        values: 100x60
      - series: pollux_drive_failed{job="pollux", instance="lone", drive="/1"}
        values: 0x60
      - series: pollux_drive_taken_bytes{job="pollux", instance="lone", drive="/1"}
        values: 99x60
      - series: pollux_drive_capacity_bytes{job="pollux", instance="lone", drive="/1"}
        values: 100x60
    promql_expr_test:
      - {eval_time: 28m, expr: 'ALERTS{alertname="PolluxDriveAlmostFull"}', exp_samples: []}
      - eval_time: 60m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxDriveAlmostFull", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux", instance="a", drive="/1", severity="critical"}', value: 1}

  - name: PolluxDriveFailed
    interval: 1m
    input_series:
      - series: pollux_drive_failed{job="pollux", instance="a", drive="/1"}
        values: 0x29 1x30
      - series: pollux_drive_failed{job="pollux", instance="a", drive="/2"}
        values: 0x60
    promql_expr_test:
      - {eval_time: 28m, expr: 'ALERTS{alertname="PolluxDriveFailed"}', exp_samples: []}
      - eval_time: 60m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxDriveFailed", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux", instance="a", drive="/1", severity="critical"}', value: 1}

  - name: PolluxDriveIll
    interval: 1m
    input_series:
      - series: pollux_drive_failed{job="pollux", instance="a", drive="/1"}
        values: 0x60
      - series: pollux_drive_failed{job="pollux", instance="a", drive="/2"}
        values: 0x60
      - series: pollux_drive_ill{job="pollux", instance="a", drive="/1"}
        values: 0x29 1x30
    promql_expr_test:
      - {eval_time: 28m, expr: 'ALERTS{alertname="PolluxDriveIll"}', exp_samples: []}
      - eval_time: 60m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxDriveIll", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux", instance="a", drive="/1", severity="warning"}', value: 1}

  - name: PolluxDeviceErrors
    interval: 1m
    input_series:
      - series: pollux_namespace_stopped{job="pollux", instance="a", core="0"}
        values: 0x29 1x30
      - series: pollux_device_errors_total{job="pollux", instance="b", core="0"}
        values: 3x54 4x5
    promql_expr_test:
      - {eval_time: 28m, expr: 'ALERTS{alertname="PolluxDeviceErrors"}', exp_samples: []}
      - eval_time: 60m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxDeviceErrors", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux", instance="a", severity="critical"}', value: 1}
          - {labels: '{job="pollux", instance="b", severity="critical"}', value: 1}

  - name: PolluxDriveWarning
    interval: 1m
    input_series:
      - series: pollux_device_critical_warning{job="pollux", instance="a", core="0"}
        values: 0x29 4x30
    promql_expr_test:
      - {eval_time: 28m, expr: 'ALERTS{alertname="PolluxDriveWarning"}', exp_samples: []}
      - eval_time: 60m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxDriveWarning", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux", instance="a", severity="critical"}', value: 1}

  - name: PolluxDamagedRecords
    interval: 1m
    input_series:
      - series: pollux_scrub_damaged_offsets{job="pollux", instance="a", core="0"}
        values: 0x29 1x30
      - series: pollux_log_corrupt_reads_total{job="pollux", instance="b", core="0"}
        values: 3x54 4x5
    promql_expr_test:
      - {eval_time: 28m, expr: 'ALERTS{alertname="PolluxDamagedRecords"}', exp_samples: []}
      - eval_time: 60m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxDamagedRecords", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux", instance="a", severity="critical"}', value: 1}
          - {labels: '{job="pollux", instance="b", severity="critical"}', value: 1}

  - name: PolluxReplicaNotRepaired
    interval: 1m
    input_series:
      - series: pollux_defective_replicas{job="pollux", instance="a"}
        values: 0x19 1x40
      - series: pollux_defective_replicas{job="pollux", instance="b"}
        values: 0x49 1x10
    promql_expr_test:
      - {eval_time: 18m, expr: 'ALERTS{alertname="PolluxReplicaNotRepaired"}', exp_samples: []}
      - eval_time: 60m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxReplicaNotRepaired", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux", instance="a", severity="critical"}', value: 1}

  - name: PolluxCompactionFails
    interval: 1m
    input_series:
      - series: pollux_cleaner_uncleanable_partitions{job="pollux", instance="a", core="0"}
        values: 0x29 1x30
    promql_expr_test:
      - {eval_time: 28m, expr: 'ALERTS{alertname="PolluxCompactionFails"}', exp_samples: []}
      - eval_time: 60m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxCompactionFails", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux", instance="a", severity="warning"}', value: 1}

  - name: PolluxRequestsFail
    interval: 1m
    input_series:
      - series: pollux_request_seconds_count{job="pollux", instance="a", api="Produce"}
        values: 0+1000x60
      - series: pollux_api_errors_total{job="pollux", instance="a", api="Produce", error="KAFKA_STORAGE_ERROR"}
        values: 0+9x29 272+11x30
      - series: pollux_api_errors_total{job="pollux", instance="a", api="Produce", error="MESSAGE_TOO_LARGE"}
        values: 0+500x60
    promql_expr_test:
      - {eval_time: 28m, expr: 'ALERTS{alertname="PolluxRequestsFail"}', exp_samples: []}
      - eval_time: 60m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxRequestsFail", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux", instance="a", api="Produce", severity="critical"}', value: 1}

  - name: PolluxProduceSlow
    interval: 1m
    input_series:
      - series: pollux_request_seconds_bucket{job="pollux", instance="a", api="Produce", le="0.5"}
        values: 0+995x29 29835+980x30
      - series: pollux_request_seconds_bucket{job="pollux", instance="a", api="Produce", le="1"}
        values: 0+1000x60
      - series: pollux_request_seconds_bucket{job="pollux", instance="a", api="Produce", le="+Inf"}
        values: 0+1000x60
      - series: pollux_request_seconds_bucket{job="pollux", instance="a", api="Fetch", le="0.5"}
        values: 0x60
      - series: pollux_request_seconds_bucket{job="pollux", instance="a", api="Fetch", le="1"}
        values: 0+1000x60
      - series: pollux_request_seconds_bucket{job="pollux", instance="a", api="Fetch", le="+Inf"}
        values: 0+1000x60
    promql_expr_test:
      - {eval_time: 28m, expr: 'ALERTS{alertname="PolluxProduceSlow"}', exp_samples: []}
      - eval_time: 60m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxProduceSlow", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux", instance="a", severity="warning"}', value: 1}

  - name: PolluxGroupFallsBehind
    interval: 1m
    input_series:
      - series: pollux_group_lag_records{job="pollux", instance="a", group="moves", topic="t"}
        values: 10000x29 10001+50x22 stale
      - series: pollux_group_lag_records{job="pollux", instance="b", group="moves", topic="t"}
        values: _x53 12000x7
      - series: pollux_group_lag_records{job="pollux", instance="a", group="catches-up", topic="t"}
        values: 900000-1000x60
      - series: pollux_group_lag_records{job="pollux", instance="a", group="has-gaps", topic="t"}
        values: 0x29 20000x8 stale 20000x8 stale 20000x7 stale 20000x1
    promql_expr_test:
      - {eval_time: 28m, expr: 'ALERTS{alertname="PolluxGroupFallsBehind"}', exp_samples: []}
      - eval_time: 60m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxGroupFallsBehind", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux", group="has-gaps", topic="t", severity="warning"}', value: 1}
          - {labels: '{job="pollux", group="moves", topic="t", severity="warning"}', value: 1}

  - name: PolluxGroupRecordsWait
    interval: 1m
    input_series:
      - series: pollux_group_lag_seconds{job="pollux", instance="a", group="reads-nothing", topic="t"}
        values: 0+60x56 stale 3480+60x2
      - series: pollux_group_lag_seconds{job="pollux", instance="a", group="catches-up", topic="t"}
        values: 9000-60x60
      - series: pollux_group_lag_seconds{job="pollux", instance="a", group="reads", topic="t"}
        values: 15x60
    promql_expr_test:
      - {eval_time: 28m, expr: 'ALERTS{alertname="PolluxGroupRecordsWait"}', exp_samples: []}
      - eval_time: 60m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxGroupRecordsWait", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux", group="reads-nothing", topic="t", severity="warning"}', value: 1}

  - name: PolluxGroupLagUnknown
    interval: 1m
    input_series:
      - series: pollux_group_lag_unknown_series{job="pollux", instance="a"}
        values: 0x29 1x30
      - series: pollux_ready{job="pollux", instance="b"}
        values: 1x60
      - series: pollux_group_lag_age_seconds{job="pollux", instance="b"}
        values: 0x29 stale
    promql_expr_test:
      - {eval_time: 28m, expr: 'ALERTS{alertname="PolluxGroupLagUnknown"}', exp_samples: []}
      - eval_time: 60m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxGroupLagUnknown", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux", instance="a", severity="warning"}', value: 1}
          - {labels: '{job="pollux", instance="b", severity="warning"}', value: 1}

  - name: PolluxSeriesOmitted
    interval: 1m
    input_series:
      - series: pollux_topics_omitted{job="pollux", instance="a"}
        values: 0x29 1x30
      - series: pollux_group_lag_omitted_series{job="pollux", instance="b"}
        values: 0x29 1x30
    promql_expr_test:
      - {eval_time: 28m, expr: 'ALERTS{alertname="PolluxSeriesOmitted"}', exp_samples: []}
      - eval_time: 60m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxSeriesOmitted", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux", instance="a", severity="warning"}', value: 1}
          - {labels: '{job="pollux", instance="b", severity="warning"}', value: 1}

  - name: PolluxTransactionCoordinatorLoading
    interval: 1m
    input_series:
      - series: pollux_transaction_partitions_loading{job="pollux", instance="a"}
        values: 0x29 1x30
    promql_expr_test:
      - {eval_time: 28m, expr: 'ALERTS{alertname="PolluxTransactionCoordinatorLoading"}', exp_samples: []}
      - eval_time: 60m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxTransactionCoordinatorLoading", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux", instance="a", severity="warning"}', value: 1}

  - name: PolluxTransactionQueueLong
    interval: 1m
    input_series:
      - series: pollux_transaction_queued_operations{job="pollux", instance="a"}
        values: 20x60
      - series: pollux_transaction_pending_markers{job="pollux", instance="a"}
        values: 50x29 5000x30
    promql_expr_test:
      - {eval_time: 28m, expr: 'ALERTS{alertname="PolluxTransactionQueueLong"}', exp_samples: []}
      - eval_time: 60m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxTransactionQueueLong", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux", instance="a", severity="warning"}', value: 1}

  - name: PolluxManyProducerIds
    interval: 1m
    input_series:
      - series: pollux_producer_ids{job="pollux", instance="a"}
        values: 900x29 2000000x30
    promql_expr_test:
      - {eval_time: 28m, expr: 'ALERTS{alertname="PolluxManyProducerIds"}', exp_samples: []}
      - eval_time: 60m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxManyProducerIds", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux", instance="a", severity="warning"}', value: 1}

  - name: PolluxTransactionHangs
    interval: 1m
    input_series:
      - series: pollux_transaction_oldest_open_age_seconds{job="pollux", instance="a"}
        values: 0x14 0+60x45
    promql_expr_test:
      - {eval_time: 28m, expr: 'ALERTS{alertname="PolluxTransactionHangs"}', exp_samples: []}
      - eval_time: 60m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxTransactionHangs", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux", instance="a", severity="warning"}', value: 1}

  - name: PolluxLoginsFail
    interval: 1m
    input_series:
      - series: pollux_logins_failed_total{job="pollux", instance="a", core="0"}
        values: 0+50x29 1520+70x30
    promql_expr_test:
      - {eval_time: 28m, expr: 'ALERTS{alertname="PolluxLoginsFail"}', exp_samples: []}
      - eval_time: 60m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxLoginsFail", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux", instance="a", severity="warning"}', value: 1}

  - name: PolluxDeadLettersDropped
    interval: 1m
    input_series:
      - series: pollux_dead_letters_dropped_total{job="pollux", instance="a"}
        values: 0x29 1x30
    promql_expr_test:
      - {eval_time: 28m, expr: 'ALERTS{alertname="PolluxDeadLettersDropped"}', exp_samples: []}
      - eval_time: 60m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxDeadLettersDropped", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux", instance="a", severity="warning"}', value: 1}

  - name: PolluxDeadLettersFail
    interval: 1m
    input_series:
      - series: pollux_dead_letter_failures_total{job="pollux", instance="a"}
        values: 0x29 1+1x30
    promql_expr_test:
      - {eval_time: 28m, expr: 'ALERTS{alertname="PolluxDeadLettersFail"}', exp_samples: []}
      - eval_time: 60m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxDeadLettersFail", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux", instance="a", severity="warning"}', value: 1}

  - name: PolluxTierCopiesLate
    interval: 1m
    input_series:
      - series: pollux_tier_oldest_pending_segment_age_seconds{job="pollux", instance="a"}
        values: 0x14 0+60x45
    promql_expr_test:
      - {eval_time: 28m, expr: 'ALERTS{alertname="PolluxTierCopiesLate"}', exp_samples: []}
      - eval_time: 60m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxTierCopiesLate", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux", instance="a", severity="warning"}', value: 1}

  - name: PolluxTierProcessDown
    interval: 1m
    input_series:
      - series: pollux_tier_process_up{job="pollux", instance="a"}
        values: 1x29 0x30
    promql_expr_test:
      - {eval_time: 28m, expr: 'ALERTS{alertname="PolluxTierProcessDown"}', exp_samples: []}
      - eval_time: 60m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxTierProcessDown", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux", instance="a", severity="warning"}', value: 1}

  - name: PolluxTierObjectDamaged
    interval: 1m
    input_series:
      - series: pollux_tier_damaged_objects_total{job="pollux", instance="a"}
        values: 0x29 1x30
    promql_expr_test:
      - {eval_time: 28m, expr: 'ALERTS{alertname="PolluxTierObjectDamaged"}', exp_samples: []}
      - eval_time: 60m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxTierObjectDamaged", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux", instance="a", severity="critical"}', value: 1}

  - name: PolluxTierReadsFail
    interval: 1m
    input_series:
      - series: pollux_tier_read_errors_total{job="pollux", instance="a"}
        values: 0x29 1+1x30
    promql_expr_test:
      - {eval_time: 28m, expr: 'ALERTS{alertname="PolluxTierReadsFail"}', exp_samples: []}
      - eval_time: 60m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxTierReadsFail", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux", instance="a", severity="critical"}', value: 1}

  - name: PolluxTierDeletionsFail
    interval: 1m
    input_series:
      - series: pollux_tier_delete_errors_total{job="pollux", instance="a"}
        values: 0x29 1+1x30
    promql_expr_test:
      - {eval_time: 28m, expr: 'ALERTS{alertname="PolluxTierDeletionsFail"}', exp_samples: []}
      - eval_time: 60m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="PolluxTierDeletionsFail", alertstate="firing"})
        exp_samples:
          - {labels: '{job="pollux", instance="a", severity="warning"}', value: 1}
