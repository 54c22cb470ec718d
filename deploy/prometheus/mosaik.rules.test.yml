# Checks when the alerts of mosaik.rules.yml fire, and that they stay silent in normal operation.
# Run: promtool test rules mosaik.rules.test.yml
rule_files: [mosaik.rules.yml]
evaluation_interval: 15s

tests:
  - name: an idle network, with a function that is not called
    interval: 15s
    input_series:
      - {series: 'up{job="shop", instance="host1"}', values: '1x240'}
      - {series: 'mosaik_node_info{job="shop", instance="host1", network="shop"}', values: '1x240'}
      - {series: 'mosaik_node_start_time_seconds{job="shop", instance="host1", network="shop"}', values: '1000x240'}
      - {series: 'mosaik_discovery_addresses_unreached{job="shop", instance="host1", network="shop"}', values: '0x240'}
      - {series: 'mosaik_groups_online{job="shop", instance="host1", network="shop", group="stock", group_id="1"}', values: '1x240'}
      - {series: 'mosaik_groups_voters{job="shop", instance="host1", network="shop", group="stock", group_id="1"}', values: '1x240'}
      - {series: 'mosaik_groups_members_expected{job="shop", instance="host1", network="shop", group="stock", group_id="1"}', values: '1x240'}
      - {series: 'mosaik_groups_voters_expendable{job="shop", instance="host1", network="shop", group="stock", group_id="1"}', values: '0x240'}
      - {series: 'mosaik_groups_calls_total{job="shop", instance="host1", network="shop", group="stock", group_id="1", outcome="applied"}', values: '7x240'}
      - {series: 'mosaik_groups_call_duration_seconds_bucket{job="shop", instance="host1", network="shop", group="stock", group_id="1", le="+Inf"}', values: '7x240'}
      - {series: 'mosaik_functions_handler_errors_total{job="shop", instance="host1", network="shop", function="f", function_id="1", code="unknown"}', values: '3x240'}
      - {series: 'mosaik_functions_handler_calls_served_total{job="shop", instance="host1", network="shop", function="f", function_id="1"}', values: '0x240'}
      - {series: 'mosaik_functions_handler_calls_failed_total{job="shop", instance="host1", network="shop", function="f", function_id="1"}', values: '3x240'}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS[2h])', eval_time: 1h, exp_samples: []}

  - name: a ticket of one hour is renewed two minutes after it is due, and a certificate is not renewed
    interval: 1m
    input_series:
      - {series: 'mosaik_credential_expiry_timestamp_seconds{instance="host1", kind="ticket", due="false"}', values: '3600x47 stale _ 6600x20'}
      - {series: 'mosaik_credential_expiry_timestamp_seconds{instance="host1", kind="ticket", due="true"}', values: '_x48 3600x1 stale'}
      - {series: 'mosaik_credential_expiry_timestamp_seconds{instance="host1", kind="certificate", due="true"}', values: '86400x70'}
    promql_expr_test:
      - expr: 'count by (alertname, kind) (count_over_time(ALERTS{alertstate="firing", kind!=""}[2h]))'
        eval_time: 70m
        exp_samples:
          - {labels: '{alertname="MosaikCredentialExpires", kind="certificate"}', value: 1}

  - name: three hosts are restarted one after the other, and each is down for two minutes
    interval: 15s
    input_series:
      - {series: 'up{job="shop", instance="host1"}', values: '1x9 0x7 1x80'}
      - {series: 'up{job="shop", instance="host2"}', values: '1x19 0x7 1x70'}
      - {series: 'up{job="shop", instance="host3"}', values: '1x29 0x7 1x60'}
      - {series: 'mosaik_node_info{job="shop", instance="host1", network="shop"}', values: '1x9 stale _x6 1x80'}
      - {series: 'mosaik_node_info{job="shop", instance="host2", network="shop"}', values: '1x19 stale _x6 1x70'}
      - {series: 'mosaik_node_info{job="shop", instance="host3", network="shop"}', values: '1x29 stale _x6 1x60'}
      - {series: 'mosaik_node_start_time_seconds{job="shop", instance="host1", network="shop"}', values: '1000x9 stale _x6 1200x80'}
      - {series: 'mosaik_discovery_addresses_unreached{job="shop", instance="host1", network="shop"}', values: '0x9 stale _x6 0x80'}
      - {series: 'mosaik_discovery_addresses_unreached{job="shop", instance="host2", network="shop"}', values: '0x9 1x7 0x1 stale _x6 0x70'}
      - {series: 'mosaik_groups_online{job="shop", instance="host1", network="shop", group="stock", group_id="1"}', values: '1x9 stale _x6 0x4 1x75'}
      - {series: 'mosaik_groups_online{job="shop", instance="host2", network="shop", group="stock", group_id="1"}', values: '1x9 0x0 1x8 stale _x6 0x4 1x65'}
      - {series: 'mosaik_groups_online{job="shop", instance="host3", network="shop", group="stock", group_id="1"}', values: '1x9 0x0 1x18 stale _x6 0x4 1x55'}
      - {series: 'mosaik_groups_voters{job="shop", instance="host1", network="shop", group="stock", group_id="1"}', values: '3x9 stale _x6 3x80'}
      - {series: 'mosaik_groups_voters_expendable{job="shop", instance="host1", network="shop", group="stock", group_id="1"}', values: '1x9 stale _x6 0x4 1x80'}
      - {series: 'mosaik_groups_voters_expendable{job="shop", instance="host2", network="shop", group="stock", group_id="1"}', values: '1x9 0x8 1x0 stale _x6 0x4 1x80'}
      - {series: 'mosaik_groups_voters_expendable{job="shop", instance="host3", network="shop", group="stock", group_id="1"}', values: '1x9 0x8 1x1 0x8 stale _x6 0x4 1x80'}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[1h])', eval_time: 24m, exp_samples: []}

  - name: all nodes of one network are down for ten minutes, while another network keeps a node and a third restarts
    interval: 1m
    input_series:
      - {series: 'up{job="shop", instance="host1"}', values: '1x4 0x9 1x5'}
      - {series: 'mosaik_node_info{job="shop", instance="host1", network="shop"}', values: '1x4 stale _x9 1x5'}
      - {series: 'up{job="shop", instance="host2"}', values: '1x4 0x9 1x5'}
      - {series: 'mosaik_node_info{job="shop", instance="host2", network="shop"}', values: '1x4 stale _x9 1x5'}
      - {series: 'up{job="mail", instance="host3"}', values: '1x4 0x9 1x5'}
      - {series: 'mosaik_node_info{job="mail", instance="host3", network="mail"}', values: '1x4 stale _x9 1x5'}
      - {series: 'up{job="mail", instance="host4"}', values: '1x20'}
      - {series: 'mosaik_node_info{job="mail", instance="host4", network="mail"}', values: '1x20'}
      - {series: 'up{job="wiki", instance="host5"}', values: '1x4 0 1x14'}
      - {series: 'mosaik_node_info{job="wiki", instance="host5", network="wiki"}', values: '1x4 stale 1x14'}
    promql_expr_test:
      - expr: 'group by (alertname, network) (count_over_time(ALERTS{alertstate="firing", severity="critical"}[1h]))'
        eval_time: 8m
        exp_samples: [{labels: '{alertname="MosaikAllNodesDown", network="shop"}', value: 1}]
      - {expr: 'count(ALERTS{alertstate="firing", alertname="MosaikAllNodesDown"})', eval_time: 14m, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: 'ALERTS', eval_time: 16m, exp_samples: []}

  - name: all pods are replaced; the new ones crash in one network and start in another, and a third network is removed
    interval: 1m
    input_series:
      - {series: 'up{job="shop", instance="pod1"}', values: '1x9 stale'}
      - {series: 'mosaik_node_info{job="shop", instance="pod1", network="shop"}', values: '1x9 stale'}
      - {series: 'up{job="shop", instance="pod2"}', values: '_x13 0x120'}
      - {series: 'up{job="mail", instance="pod3"}', values: '1x9 stale'}
      - {series: 'mosaik_node_info{job="mail", instance="pod3", network="mail"}', values: '1x9 stale'}
      - {series: 'up{job="mail", instance="pod4"}', values: '_x10 0 1x120'}
      - {series: 'mosaik_node_info{job="mail", instance="pod4", network="mail"}', values: '_x11 1x120'}
      - {series: 'up{job="wiki", instance="pod5"}', values: '1x9 stale'}
      - {series: 'mosaik_node_info{job="wiki", instance="pod5", network="wiki"}', values: '1x9 stale'}
    promql_expr_test:
      - expr: 'group by (alertname, network) (count_over_time(ALERTS{alertstate="firing"}[2h]))'
        eval_time: 2h
        exp_samples: [{labels: '{alertname="MosaikAllNodesDown", network="shop"}', value: 1}]
      - {expr: 'count(ALERTS{alertstate="firing"})', eval_time: 2h, exp_samples: [{labels: '{}', value: 1}]}

  - name: HTTP servers fail or deny requests, while another has missing keys, timeouts, rare denials and a brief outage
    interval: 1m
    input_series:
      - {series: 'mosaik_http_requests_total{job="shop", instance="host1", network="shop", status="200"}', values: '0+90x20'}
      - {series: 'mosaik_http_requests_total{job="shop", instance="host1", network="shop", status="503"}', values: '0+10x20'}
      - {series: 'mosaik_http_requests_total{job="shop", instance="host2", network="shop", status="401"}', values: '0+10x20'}
      - {series: 'mosaik_http_requests_total{job="shop", instance="host3", network="shop", status="200"}', values: '0+50x20'}
      - {series: 'mosaik_http_requests_total{job="shop", instance="host3", network="shop", status="404"}', values: '0+50x20'}
      - {series: 'mosaik_http_requests_total{job="shop", instance="host3", network="shop", status="504"}', values: '0+50x20'}
      - {series: 'mosaik_http_requests_total{job="shop", instance="host3", network="shop", status="403"}', values: '0+1x20'}
      - {series: 'mosaik_http_requests_total{job="shop", instance="host3", network="shop", status="503"}', values: '0x2 500x17'}
    promql_expr_test:
      - expr: 'group by (alertname, instance) (count_over_time(ALERTS{alertstate="firing"}[1h]))'
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="MosaikHTTPRequestsFail", instance="host1"}', value: 1}
          - {labels: '{alertname="MosaikHTTPRequestsDenied", instance="host2"}', value: 1}

  - name: a member joins a large group, and takes ten minutes to fetch the state and catch up
    interval: 15s
    input_series:
      - {series: 'mosaik_groups_online{job="shop", instance="host1", network="shop", group="stock", group_id="1"}', values: '1x100'}
      - {series: 'mosaik_groups_online{job="shop", instance="host4", network="shop", group="stock", group_id="1"}', values: '0x40 1x60'}
      - {series: 'mosaik_groups_failed{job="shop", instance="host4", network="shop", group="stock", group_id="1"}', values: '0x100'}
      - {series: 'mosaik_groups_stuck{job="shop", instance="host4", network="shop", group="stock", group_id="1"}', values: '0x2 1x8 0x90'}
      - {series: 'mosaik_groups_own_ticket_refused{job="shop", instance="host4", network="shop", group="stock", group_id="1"}', values: '0x100'}
      - {series: 'mosaik_groups_disk_stalled_seconds{job="shop", instance="host4", network="shop", group="stock", group_id="1"}', values: '0x100'}
      - {series: 'mosaik_groups_entries_behind{job="shop", instance="host4", network="shop", group="stock", group_id="1"}', values: '90000x20 90000-5000x17 0x60'}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[1h])', eval_time: 25m, exp_samples: []}

  - name: a member of a group with few commands stays seconds behind
    interval: 1m
    input_series:
      - {series: 'mosaik_groups_entries_behind{job="shop", instance="host1", network="shop", group="stock", group_id="1"}', values: '20x15'}
      - {series: 'mosaik_groups_lagging{job="shop", instance="host1", network="shop", group="stock", group_id="1"}', values: '1x15'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 9m, exp_samples: []}
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 11m
        exp_samples:
          - {labels: '{alertname="MosaikMemberLags"}', value: 1}

  - name: a host is lost; the group removes its member after five minutes; an operator removes it from the targets after one hour
    interval: 1m
    input_series:
      - {series: 'up{job="shop", instance="host1"}', values: '1x120'}
      - {series: 'up{job="shop", instance="host3"}', values: '1x9 0x59 stale'}
      - {series: 'mosaik_node_info{job="shop", instance="host1", network="shop"}', values: '1x120'}
      - {series: 'mosaik_node_info{job="shop", instance="host3", network="shop"}', values: '1x9 stale'}
      - {series: 'mosaik_discovery_addresses_unreached{job="shop", instance="host1", network="shop"}', values: '0x9 1x59 0x50'}
      - {series: 'mosaik_groups_online{job="shop", instance="host1", network="shop", group="stock", group_id="1"}', values: '1x120'}
      - {series: 'mosaik_groups_members_expected{job="shop", instance="host1", network="shop", group="stock", group_id="1"}', values: '3x120'}
      - {series: 'mosaik_groups_voters{job="shop", instance="host1", network="shop", group="stock", group_id="1"}', values: '3x14 2x105'}
      - {series: 'mosaik_groups_voters_expendable{job="shop", instance="host1", network="shop", group="stock", group_id="1"}', values: '1x9 0x110'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 14m, exp_samples: []}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 16m
        exp_samples: &lost
          - {labels: 'ALERTS{alertname="MosaikNodeDown", alertstate="firing", severity="warning", job="shop", instance="host3", network="shop"}', value: 1}
          - {labels: 'ALERTS{alertname="MosaikGroupAtRisk", alertstate="firing", severity="warning", network="shop", group="stock", group_id="1"}', value: 1}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 1h, exp_samples: *lost}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 2h
        exp_samples:
          - {labels: 'ALERTS{alertname="MosaikGroupAtRisk", alertstate="firing", severity="warning", network="shop", group="stock", group_id="1"}', value: 1}

  - name: the quorum depends on one zone during a restart of five minutes, and later permanently; one member is briefly offline
    interval: 1m
    input_series:
      - {series: 'mosaik_groups_zone_holds_quorum{job="shop", instance="host1", network="shop", group="stock", group_id="1"}', values: '0x9 1x4 0x14 1x29 0x9'}
      - {series: 'mosaik_groups_zone_holds_quorum{job="shop", instance="host2", network="shop", group="stock", group_id="1"}', values: '0x9 1x4 0x14 1x9 0 1x18 0x9'}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[1h])', eval_time: 44m, exp_samples: []}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 46m
        exp_samples:
          - {labels: 'ALERTS{alertname="MosaikZoneHoldsQuorum", alertstate="firing", severity="warning", network="shop", group="stock", group_id="1"}', value: 1}
      - {expr: 'ALERTS', eval_time: 61m, exp_samples: []}

  - name: the only nodes of a service are down for two hours
    interval: 1m
    input_series:
      - {series: 'up{job="shop", instance="host1"}', values: '1x9 0x130'}
      - {series: 'mosaik_node_info{job="shop", instance="host1", network="shop"}', values: '1x9 stale'}
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 2h
        exp_samples:
          - {labels: 'ALERTS{alertname="MosaikNodeDown", alertstate="firing", severity="warning", job="shop", instance="host1", network="shop"}', value: 1}
          - {labels: 'ALERTS{alertname="MosaikAllNodesDown", alertstate="firing", severity="critical", network="shop"}', value: 1}

  - name: the quorum is lost
    interval: 15s
    input_series:
      - {series: 'mosaik_groups_online{job="shop", instance="host1", network="shop", group="stock", group_id="1"}', values: '1x3 0x100'}
      - {series: 'mosaik_groups_voters{job="shop", instance="host1", network="shop", group="stock", group_id="1"}', values: '3x100'}
      - {series: 'mosaik_groups_voters_expendable{job="shop", instance="host1", network="shop", group="stock", group_id="1"}', values: '1x3 0x100'}
    alert_rule_test:
      - {alertname: MosaikGroupOffline, eval_time: 2m45s}
      - alertname: MosaikGroupOffline
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: critical, network: shop, group: stock, group_id: "1"}
            exp_annotations:
              summary: "stock: the group accepts no commands"
              description: >-
                `mosaik groups 'shop'` shows the reason and the missing voters. Restart them. Recover without them only if
                they are permanently lost.
                Manual: operate/troubleshooting.md, A group has no quorum
      - {alertname: MosaikGroupAtRisk, eval_time: 20m}

  - name: a process exits every minute and is restarted
    interval: 15s
    input_series:
      - {series: 'up{job="shop", instance="host1"}', values: '1x60'}
      - {series: 'mosaik_node_info{job="shop", instance="host1", network="shop"}', values: '1x60'}
      - {series: 'mosaik_node_start_time_seconds{job="shop", instance="host1", network="shop"}', values: '0 0 0 0 60 60 60 60 120 120 120 120 180 180 180 180 240 240 240 240 300x40'}
    alert_rule_test:
      - {alertname: MosaikNodeRestarts, eval_time: 3m45s}
      - alertname: MosaikNodeRestarts
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: warning, job: shop, instance: host1, network: shop}
            exp_annotations:
              summary: "host1: the node restarts repeatedly"
              description: >-
                The node has restarted more than three times in 15 minutes. The last lines of its log show why it exits.
                Common causes are a faulty disk and a command that panics.
                Manual: operate/troubleshooting.md, A group fails on one node

  - name: two installations meet
    interval: 15s
    input_series:
      - {series: 'mosaik_groups_history_conflicts{job="shop", instance="host1", network="shop", group="stock", group_id="1"}', values: '0x3 1x20'}
    alert_rule_test:
      - {alertname: MosaikHistoryConflict, eval_time: 1m45s}
      - alertname: MosaikHistoryConflict
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, job: shop, instance: host1, network: shop, group: stock, group_id: "1"}
            exp_annotations:
              summary: "stock on host1: the group has histories that do not merge"
              description: >-
                Two histories of the group both have writes, and one may serve no calls. `mosaik status 'shop'` shows the
                command that merges them. If they are separate installations, give each its own network name.
                Manual: operate/split-brain.md, Resolve a conflict

  - name: a merge drops writes, on host2 before the first scrape
    interval: 15s
    input_series:
      - {series: 'mosaik_groups_merge_dropped_writes{job="shop", instance="host1", network="shop", group="stock", group_id="1"}', values: '0x3 20x7 0x8'}
      - {series: 'mosaik_groups_merge_dropped_writes{job="shop", instance="host2", network="shop", group="stock", group_id="1"}', values: '_x4 1500000x7 0x8'}
      - {series: 'mosaik_groups_merge_dropped_writes{job="shop", instance="host3", network="shop", group="stock", group_id="1"}', values: '0x20'}
    alert_rule_test:
      - {alertname: MosaikWritesDropped, eval_time: 45s}
      - alertname: MosaikWritesDropped
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: warning, job: shop, instance: host1, network: shop, group: stock, group_id: "1"}
            exp_annotations:
              summary: "stock on host1: a merge has dropped acknowledged writes"
              description: >-
                Two histories of the group have merged, and up to 20 acknowledged writes of the losing history have no effect.
                On disk, the note in `mosaik status 'shop'` names a copy of that history. Repeat the missing writes from it.
                The alert ends after 24 hours.
                Manual: operate/split-brain.md, What a merge keeps
          - exp_labels: {severity: warning, job: shop, instance: host2, network: shop, group: stock, group_id: "1"}
            exp_annotations:
              summary: "stock on host2: a merge has dropped acknowledged writes"
              description: >-
                Two histories of the group have merged, and up to 1500000 acknowledged writes of the losing history have no effect.
                On disk, the note in `mosaik status 'shop'` names a copy of that history. Repeat the missing writes from it.
                The alert ends after 24 hours.
                Manual: operate/split-brain.md, What a merge keeps
      - {alertname: MosaikWritesDropped, eval_time: 3m}

  - name: queues without workers, a plain priority queue, and a large backlog that shrinks
    interval: 1m
    input_series:
      - {series: 'mosaik_collections_oldest_ready_job_seconds{network="shop", collection="queue stopped", collection_id="1"}', values: '0+60x60'}
      - {series: 'mosaik_collections_jobs_completed_total{network="shop", collection="queue stopped", collection_id="1"}', values: '1x60'}
      - {series: 'mosaik_collections_jobs{network="shop", collection="queue stopped", collection_id="1", state="ready"}', values: '5x60'}
      - {series: 'mosaik_collections_jobs{network="shop", collection="queue stopped", collection_id="1", state="taken"}', values: '0x60'}
      - {series: 'mosaik_collections_oldest_ready_job_seconds{network="shop", collection="queue abandoned", collection_id="2"}', values: '0+60x60'}
      - {series: 'mosaik_collections_jobs_completed_total{network="shop", collection="queue abandoned", collection_id="2"}', values: '0x60'}
      - {series: 'mosaik_collections_jobs{network="shop", collection="queue abandoned", collection_id="2", state="ready"}', values: '0+3x60'}
      - {series: 'mosaik_collections_jobs{network="shop", collection="queue abandoned", collection_id="2", state="taken"}', values: '1 0x59'}
      - {series: 'mosaik_collections_oldest_ready_job_seconds{network="shop", collection="queue plain", collection_id="3"}', values: '0+60x60'}
      - {series: 'mosaik_collections_queue_managed{network="shop", collection="queue plain", collection_id="3"}', values: '1x60'}
      - {series: 'mosaik_collections_jobs_completed_total{network="shop", collection="queue plain", collection_id="3"}', values: '0x60'}
      - {series: 'mosaik_collections_jobs{network="shop", collection="queue plain", collection_id="3", state="ready"}', values: '5x60'}
      - {series: 'mosaik_collections_jobs{network="shop", collection="queue plain", collection_id="3", state="taken"}', values: '0x60'}
      - {series: 'mosaik_collections_queue_holds_jobs{network="shop", collection="queue plain", collection_id="3"}', values: '0x60'}
      - {series: 'mosaik_collections_oldest_ready_job_seconds{network="shop", collection="queue forgotten", collection_id="5"}', values: '0+60x60'}
      - {series: 'mosaik_collections_queue_holds_jobs{network="shop", collection="queue forgotten", collection_id="5"}', values: '1x5 0x54'}
      - {series: 'mosaik_collections_jobs{network="shop", collection="queue forgotten", collection_id="5", state="ready"}', values: '1x60'}
      - {series: 'mosaik_collections_oldest_ready_job_seconds{network="shop", collection="queue batch", collection_id="4"}', values: '0+60x60'}
      - {series: 'mosaik_collections_jobs_completed_total{network="shop", collection="queue batch", collection_id="4"}', values: '1x60'}
      - {series: 'mosaik_collections_jobs{network="shop", collection="queue batch", collection_id="4", state="ready"}', values: '9000-100x60'}
      - {series: 'mosaik_collections_jobs{network="shop", collection="queue batch", collection_id="4", state="taken"}', values: '8x60'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 15m, exp_samples: []}
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 16m
        exp_samples:
          - {labels: 'ALERTS{alertname="MosaikQueueNotDraining", alertstate="firing", severity="warning", network="shop", collection="queue stopped", collection_id="1"}', value: 1}
          - {labels: 'ALERTS{alertname="MosaikQueueNotDraining", alertstate="firing", severity="warning", network="shop", collection="queue abandoned", collection_id="2"}', value: 1}
          - {labels: 'ALERTS{alertname="MosaikQueueNotDraining", alertstate="firing", severity="warning", network="shop", collection="queue forgotten", collection_id="5"}', value: 1}
      - {expr: 'count_over_time(ALERTS{collection_id=~"3|4"}[2h])', eval_time: 1h, exp_samples: []}

  - name: a consumer stops reading for ten minutes, another pauses for two, and a third is slow
    interval: 1m
    input_series:
      - {series: 'mosaik_streams_producer_stalled_seconds{instance="host1", network="shop", stream="deadlocked"}', values: '0+60x10 0x10'}
      - {series: 'mosaik_streams_producer_stalled_seconds{instance="host1", network="shop", stream="paused"}', values: '0 60 120 0x18'}
      - {series: 'mosaik_streams_producer_stalled_seconds{instance="host1", network="shop", stream="slow"}', values: '20x21'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 3m, exp_samples: []}
      - expr: 'count by (alertname, stream) (ALERTS{alertstate="firing"})'
        eval_time: 4m
        exp_samples: [{labels: '{alertname="MosaikStreamStalled", stream="deadlocked"}', value: 1}]
      - {expr: 'ALERTS', eval_time: 12m, exp_samples: []}

  - name: a cursor falls behind and catches up, and a worker group loses items once
    interval: 1m
    input_series:
      - {series: 'mosaik_collections_log_retention_used_ratio{network="shop", collection="log orders", collection_id="1", kind="cursor", consumer="audit"}', values: '0+0.1x8 0.8 0.8 0x120'}
      - {series: 'mosaik_collections_log_lost_items{network="shop", collection="log orders", collection_id="1", kind="workers", consumer="mail"}', values: '0x19 7x120'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 7m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 10m, exp_samples: [{labels: '{alertname="MosaikLogConsumerBehind"}', value: 1}]}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 1h, exp_samples: [{labels: '{alertname="MosaikLogItemsLost"}', value: 1}]}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 90m, exp_samples: []}

  - name: the group's time is behind one clock, ahead of another, and near a third
    interval: 15s
    input_series:
      - {series: 'mosaik_groups_time_ahead_seconds{job="shop", instance="host1", network="shop", group="stock", group_id="1"}', values: '-86400+0x40'}
      - {series: 'mosaik_groups_time_ahead_seconds{job="shop", instance="host2", network="shop", group="stock", group_id="1"}', values: '61x40'}
      - {series: 'mosaik_groups_time_ahead_seconds{job="shop", instance="host3", network="shop", group="stock", group_id="1"}', values: '59x40'}
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="MosaikTimeDiffers", alertstate="firing"})'
        eval_time: 6m
        exp_samples: [{labels: '{instance="host1"}', value: 1}, {labels: '{instance="host2"}', value: 1}]

  - name: under load, one operation in 200 is slow or fails; the host then becomes idle, and has one slow operation of each kind
    interval: 1m
    input_series:
      - {series: 'mosaik_groups_online{job="shop", instance="host1", network="shop", group="stock", group_id="1"}', values: '1x44'}
      - {series: 'mosaik_groups_call_duration_seconds_bucket{job="shop", instance="host1", network="shop", group="stock", group_id="1", le="0.25"}', values: '0+199x15 2985x28'}
      - {series: 'mosaik_groups_call_duration_seconds_bucket{job="shop", instance="host1", network="shop", group="stock", group_id="1", le="2.5"}', values: '0+200x15 3000x7 3001x20'}
      - {series: 'mosaik_groups_call_duration_seconds_bucket{job="shop", instance="host1", network="shop", group="stock", group_id="1", le="+Inf"}', values: '0+200x15 3000x7 3001x20'}
      - {series: 'mosaik_logstore_batch_duration_seconds_bucket{job="shop", instance="host1", dir="/data", le="0.25"}', values: '0+199x15 2985x28'}
      - {series: 'mosaik_logstore_batch_duration_seconds_bucket{job="shop", instance="host1", dir="/data", le="2.5"}', values: '0+200x15 3000x7 3001x20'}
      - {series: 'mosaik_logstore_batch_duration_seconds_bucket{job="shop", instance="host1", dir="/data", le="+Inf"}', values: '0+200x15 3000x7 3001x20'}
      - {series: 'mosaik_groups_calls_total{job="shop", instance="host1", network="shop", group="stock", group_id="1", outcome="applied"}', values: '0+199x15 2985x28'}
      - {series: 'mosaik_groups_calls_total{job="shop", instance="host1", network="shop", group="stock", group_id="1", outcome="unknown"}', values: '0+1x15 15x7 16x20'}
      - {series: 'mosaik_groups_machine_slow_seconds{job="shop", instance="host1", network="shop", group="stock", group_id="1"}', values: '0x23 10 0x19'}
      - {series: 'mosaik_groups_disk_stalled_seconds{job="shop", instance="host1", network="shop", group="stock", group_id="1"}', values: '0x23 10 0x19'}
      - {series: 'mosaik_functions_handler_calls_served_total{job="shop", instance="host1", network="shop", function="f", function_id="1"}', values: '0+199x15 2985x28'}
      - {series: 'mosaik_functions_handler_calls_failed_total{job="shop", instance="host1", network="shop", function="f", function_id="1"}', values: '0+1x15 15x7 16x20'}
      - {series: 'mosaik_functions_handler_errors_total{job="shop", instance="host1", network="shop", function="f", function_id="1", code="deadline exceeded"}', values: '0+1x15 15x7 16x20'}
      - {series: 'mosaik_functions_caller_calls_answered_total{job="shop", instance="host1", network="shop", function="f", function_id="1"}', values: '0+199x15 2985x28'}
      - {series: 'mosaik_functions_caller_calls_failed_total{job="shop", instance="host1", network="shop", function="f", function_id="1"}', values: '0x44'}
      - {series: 'mosaik_functions_caller_calls_unknown_total{job="shop", instance="host1", network="shop", function="f", function_id="1"}', values: '0+1x15 15x7 16x20'}
      - {series: 'mosaik_streams_producer_items_sent_total{job="shop", instance="host1", network="shop", stream="ticks"}', values: '0+199x15 2985x28'}
      - {series: 'mosaik_streams_producer_items_dropped_total{job="shop", instance="host1", network="shop", stream="ticks"}', values: '0+1x15 15x7 16x20'}
      - {series: 'mosaik_log_lines_dropped_total{job="shop", instance="host1", network="shop"}', values: '0x23 1x20'}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS[1h])', eval_time: 23m, exp_samples: []}
      - expr: 'count by (alertname) (ALERTS{alertstate="pending"})'
        eval_time: 24m
        exp_samples:
          - {labels: '{alertname="MosaikCommandsFail"}', value: 1}
          - {labels: '{alertname="MosaikCommandsSlow"}', value: 1}
          - {labels: '{alertname="MosaikDiskSlow"}', value: 1}
          - {labels: '{alertname="MosaikDiskStalled"}', value: 1}
          - {labels: '{alertname="MosaikFunctionFails"}', value: 1}
          - {labels: '{alertname="MosaikFunctionUnanswered"}', value: 1}
          - {labels: '{alertname="MosaikLogDropped"}', value: 1}
          - {labels: '{alertname="MosaikMachineSlow"}', value: 1}
          - {labels: '{alertname="MosaikStreamDrops"}', value: 1}
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[1h])', eval_time: 44m, exp_samples: []}

  - name: schedules stop because of a stuck job and of a time zone that no writer has; an overrun and one writer without the zone are harmless
    interval: 1m
    input_series:
      # The leader fails while the job is stuck.
      - {series: 'mosaik_collections_schedules_skipping{job="shop", instance="host1", network="shop", collection="queue stuck", collection_id="stuck"}', values: '0x9 1x5 stale'}
      - {series: 'mosaik_collections_schedules_skipping{job="shop", instance="host2", network="shop", collection="queue stuck", collection_id="stuck"}', values: '0x9 1x30'}
      # host2 is a reader.
      - {series: 'mosaik_collections_schedules_blocked{job="shop", instance="host1", network="shop", collection="queue no-zone", collection_id="no-zone"}', values: '0x9 1x30'}
      - {series: 'mosaik_collections_schedules_skipping{job="shop", instance="host1", network="shop", collection="queue no-zone", collection_id="no-zone"}', values: '0x40'}
      - {series: 'mosaik_collections_schedules_blocked{job="shop", instance="host2", network="shop", collection="queue no-zone", collection_id="no-zone"}', values: '0x40'}
      # host2 has the zone.
      - {series: 'mosaik_collections_schedules_blocked{job="shop", instance="host1", network="shop", collection="queue one-zone", collection_id="one-zone"}', values: '1x40'}
      - {series: 'mosaik_collections_schedules_skipping{job="shop", instance="host1", network="shop", collection="queue one-zone", collection_id="one-zone"}', values: '0x40'}
      - {series: 'mosaik_collections_schedules_blocked{job="shop", instance="host2", network="shop", collection="queue one-zone", collection_id="one-zone"}', values: '0x40'}
      - {series: 'mosaik_collections_schedules_skipping{job="shop", instance="host2", network="shop", collection="queue one-zone", collection_id="one-zone"}', values: '0x40'}
      # A frequent job takes ten minutes once.
      - {series: 'mosaik_collections_schedules_skipping{job="shop", instance="host1", network="shop", collection="queue overrun", collection_id="overrun"}', values: '0x9 1x9 0x20'}
      # Each job takes ten minutes, and no scrape falls between two jobs.
      - {series: 'mosaik_collections_schedules_skipping{job="shop", instance="host1", network="shop", collection="queue slow", collection_id="slow"}', values: '1x40'}
      - {series: 'mosaik_collections_schedule_blocking_job_timestamp_seconds{job="shop", instance="host1", network="shop", collection="queue slow", collection_id="slow"}', values: '1x9 601x9 1201x9 1801x9'}
      - {series: 'mosaik_collections_schedule_blocking_job_timestamp_seconds{job="shop", instance="host2", network="shop", collection="queue stuck", collection_id="stuck"}', values: '_x10 1x30'}
    promql_expr_test:
      - expr: 'count by (alertname, collection_id) (count_over_time(ALERTS{alertstate="firing"}[1h]))'
        eval_time: 26m
        exp_samples:
          - {labels: '{alertname="MosaikScheduleStopped", collection_id="stuck"}', value: 1}
          - {labels: '{alertname="MosaikScheduleStopped", collection_id="no-zone"}', value: 1}

  - name: the commands for dead letters name the queue
    interval: 1m
    input_series:
      - series: >-
          mosaik_collections_jobs{network="shop", collection="queue -bob's mail", collection_id="1", state="failed"}
        values: '2x10'
    alert_rule_test:
      - alertname: MosaikJobsSetAside
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, network: shop, collection: "queue -bob's mail", collection_id: "1"}
            exp_annotations:
              summary: "queue -bob's mail: the queue has failed (dead-letter) jobs"
              description: >-
                `mosaik queue jobs 'shop' -- '-bob'\''s mail'` lists the jobs, and the workers' logs show why they fail.
                Retry them with `mosaik queue retry-failed 'shop' -- '-bob'\''s mail'`, or remove them with
                `mosaik queue purge-failed 'shop' -- '-bob'\''s mail'`.
                Manual: guide/jobs.md, Dead letters
