# Alarms for nodes of mosaik, from the metrics of `mosaik node --http` and of programs with mosaik.WithMetrics.
#
# critical: commands are not taken, or answers may be wrong. warning: look at it in working hours.
# Summaries begin with what the alarm is about. Descriptions say what to do, and name a page of the manual, below docs/.
# The table in docs/monitoring.md has the same alarms.
groups:
  - name: mosaik-groups
    rules:
      - alert: MosaikGroupOffline
        expr: max by (network, group, group_id) (mosaik_groups_online) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.group }}: the group takes no commands"
          description: >-
            `mosaik groups {{ $labels.network }}` says why, and which voters are missing. Start those again. Recover without
            them only if they are lost for good.
            Manual: groups-operation.md, Quorum loss

      - alert: MosaikGroupAtRisk
        expr: |
          max by (network, group, group_id) (mosaik_groups_voters_expendable) == 0
          and max by (network, group, group_id) (mosaik_groups_online) == 1
          and max by (network, group, group_id) (mosaik_groups_voters > 2 or mosaik_groups_members_expected > 2)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }}: the next failure stops the group"
          description: >-
            A voter is missing, and no other member has taken its place. `mosaik groups {{ $labels.network }}` names it. Start it
            again, or replace its host.
            Manual: howto/operate.md, Replace a host

      - alert: MosaikMemberOffline
        expr: |
          mosaik_groups_online == 0
          and on (network, group, group_id) max by (network, group, group_id) (mosaik_groups_online) == 1
          unless mosaik_groups_failed + mosaik_groups_stuck + mosaik_groups_own_ticket_refused + mosaik_groups_disk_stalled_seconds > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }} on {{ $labels.instance }}: this member takes no commands, and others do"
          description: >-
            `mosaik groups {{ $labels.network }}` says why: it cannot reach the leader, or the others refuse it because of its
            key or its types.
            Manual: groups-operation.md, Bootstrap

      - alert: MosaikGroupFailed
        expr: mosaik_groups_failed == 1 unless on (job, instance) mosaik_logstore_failed == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }} on {{ $labels.instance }}: the group failed on this node"
          description: >-
            The log has the cause. If a command panicked, the other members will come to it too: let `Apply` return a result for
            it. Then restart the process.
            Manual: groups-operation.md, A group fails on one node

      - alert: MosaikStateDiverged
        expr: mosaik_groups_snapshots_diverged_total > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.group }} on {{ $labels.instance }}: this member has another state than the leader"
          description: >-
            The state machine is not deterministic, and answers may be wrong; or it writes equal states as different bytes.
            Compare the states of the members before you restart one.
            Manual: groups-operation.md, A replica diverges

      - alert: MosaikHistoryConflict
        expr: mosaik_groups_history_conflicts > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.group }} on {{ $labels.instance }}: the group was bootstrapped more than once"
          description: >-
            Two installations use the same network and group, and each has its own data. Give each its own network name,
            or merge them if they belong together.
            Manual: groups-operation.md, Two installations meet

      - alert: MosaikMemberStuck
        expr: mosaik_groups_stuck == 1 unless mosaik_groups_disk_stalled_seconds > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }} on {{ $labels.instance }}: this member cannot get the state"
          description: >-
            `mosaik groups {{ $labels.network }}` names the error: of `Restore` on this member, or of `Snapshot` on the others.
            Manual: groups-operation.md, A member cannot get the state

      - alert: MosaikMemberLags
        expr: |
          mosaik_groups_entries_behind > 1000
          unless mosaik_groups_stuck + mosaik_groups_machine_slow_seconds + mosaik_groups_disk_stalled_seconds > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }} on {{ $labels.instance }}: this member is far behind the leader"
          description: >-
            It applies commands more slowly than they come: its processor is busy, or its state machine waits for something. What
            is read there is old.
            Manual: groups-operation.md, A slow state machine

      - alert: MosaikMachineSlow
        expr: mosaik_groups_machine_slow_seconds > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }} on {{ $labels.instance }}: a call of the state machine hangs"
          description: >-
            `mosaik groups {{ $labels.network }}` names the call. A state machine must not wait for other systems. Restart the
            process if the call does not end.
            Manual: groups-operation.md, A slow state machine

      - alert: MosaikTicketRefused
        expr: mosaik_groups_own_ticket_refused == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }} on {{ $labels.instance }}: the ticket of this node is refused"
          description: >-
            It has expired, or was revoked. Give the node a new one; it need not be restarted.
            Manual: tickets.md, When a ticket is rejected

      - alert: MosaikUpgradeUnfinished
        expr: max by (network, group, group_id) (mosaik_groups_upgrade_unfinished) == 1
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }}: a member runs an older program"
          description: >-
            Until it is upgraded, or removed, commands with new fields fail. `mosaik groups {{ $labels.network }}` names it.
            Manual: types.md, New fields in commands

      - alert: MosaikCommandsFail
        expr: |
          sum by (network, group, group_id) (rate(mosaik_groups_calls_total{outcome=~"offline|overloaded|stuck|unknown"}[5m]))
          / sum by (network, group, group_id) (rate(mosaik_groups_calls_total[5m])) > 0.05
          and max by (network, group, group_id) (mosaik_groups_online) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }}: more than 5 % of the commands fail"
          description: >-
            The label outcome of mosaik_groups_calls_total says how. offline: the leader changes often, so look at the network and
            the load. overloaded: more commands come than the group can take. stuck: one member does not work.
            Manual: groups-operation.md, Settings

      - alert: MosaikCommandsSlow
        expr: |
          histogram_quantile(0.99, sum by (network, group, group_id, le) (rate(mosaik_groups_call_duration_seconds_bucket[5m]))) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }}: one command in a hundred takes longer than a second"
          description: >-
            Look at the disks of the voters, the round-trip times between them, and the time that the state machine takes.
            Manual: groups-operation.md, A slow state machine

  - name: mosaik-nodes
    rules:
      # The nodes that Prometheus has as targets and that have ever answered: the metrics of a node end with it.
      - record: instance:mosaik_node:seen
        expr: |
          group by (job, instance, network) (mosaik_node_info)
          or on (job, instance) (instance:mosaik_node:seen and on (job, instance) up)

      - alert: MosaikNodeDown
        expr: instance:mosaik_node:seen and on (job, instance) up == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the node does not answer"
          description: >-
            Its process, its host or the way to it is down. Start it again; if the host is lost, start the service on a new one
            at the same address. If it was taken out on purpose, remove it from the targets of Prometheus.
            Manual: howto/operate.md, Replace a host

      - alert: MosaikNodeRestarts
        expr: changes(mosaik_node_start_time_seconds[15m]) > 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the node ends again and again"
          description: >-
            It was started more than three times in 15 minutes. The last lines of its log say why it ends: often the disk is
            full, or a command panics.
            Manual: groups-operation.md, A group fails on one node

      - alert: MosaikAddressUnreached
        expr: |
          mosaik_discovery_addresses_unreached > 0
          unless on (network) (instance:mosaik_node:seen and on (job, instance) up == 0)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: no node of the network is at an address that this node was given"
          description: >-
            The address is wrong, a firewall blocks it, or the node there has another name or secret of the network. Run
            `mosaik doctor {{ $labels.network }}` on this host, with the environment of the service.
            Manual: network.md, When nodes do not find each other

      - alert: MosaikLogDropped
        expr: rate(mosaik_log_lines_dropped_total[5m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: log lines are lost"
          description: >-
            What the node logs to blocks or is too slow. Look at the disk or the collector behind it, or log less.
            Manual: monitoring.md, Logs

  - name: mosaik-store
    rules:
      - alert: MosaikStoreFailed
        expr: mosaik_logstore_failed == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.dir }} on {{ $labels.instance }}: the disk failed, and all groups on it"
          description: >-
            The log has the error. Make room, or replace the disk, and restart the process.
            Manual: durability.md, The disk fails

      - alert: MosaikDiskStalled
        expr: max by (job, instance, network) (mosaik_groups_disk_stalled_seconds) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the disk confirms no writes"
          description: >-
            Other members take over what this node led. If the disk does not recover, replace the host.
            Manual: durability.md, The disk fails

      - alert: MosaikDiskSlow
        expr: |
          histogram_quantile(0.99, sum by (job, instance, dir, le) (rate(mosaik_logstore_batch_duration_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.dir }} on {{ $labels.instance }}: the disk takes longer than 0.5 s to write"
          description: >-
            Commands wait for the disks of a majority. Find out what else uses this one, or put the store on a faster one.
            Manual: durability.md, What it costs

  - name: mosaik-calls
    rules:
      - alert: MosaikFunctionFails
        expr: |
          sum by (network, function, function_id) (
            rate(mosaik_functions_handler_errors_total{code=~"unknown|deadline exceeded|unimplemented|internal|unavailable|data loss"}[5m]))
          / sum by (network, function, function_id) (
            rate(mosaik_functions_handler_calls_served_total[5m]) + rate(mosaik_functions_handler_calls_failed_total[5m])) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.function }}: more than 5 % of the calls end with an error of the function"
          description: >-
            Errors that are the caller's, such as "not found", do not count. The label code of
            mosaik_functions_handler_errors_total says which ones these are; panics are "internal", and in the log.
            Manual: functions.md, What is guaranteed

      - alert: MosaikFunctionUnanswered
        expr: |
          sum by (network, function, function_id) (
            rate(mosaik_functions_caller_calls_failed_total[5m]) + rate(mosaik_functions_caller_calls_unknown_total[5m]))
          / sum by (network, function, function_id) (
            rate(mosaik_functions_caller_calls_answered_total[5m]) + rate(mosaik_functions_caller_calls_failed_total[5m])
            + rate(mosaik_functions_caller_calls_unknown_total[5m])) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.function }}: more than 5 % of the calls get no answer"
          description: >-
            No node serves the function, all that do are busy, or they refuse the callers. `mosaik status {{ $labels.network }}`
            says which. Start more nodes that serve it.
            Manual: functions.md, Which node gets a call

      - alert: MosaikCollectionNearQuota
        expr: max by (network, collection, collection_id) (mosaik_collections_size_bytes / (mosaik_collections_quota_bytes > 0)) > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.collection }}: the collection uses more than 80 % of its quota"
          description: >-
            Writes that would exceed the quota are rejected. Delete elements, or raise the quota if every node has enough memory.
            Manual: collections.md, Limit the size

      - alert: MosaikJobsSetAside
        expr: max by (network, collection, collection_id) (mosaik_collections_jobs{state="failed"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.collection }}: jobs have failed too often and are set aside"
          description: >-
            `mosaik queue jobs {{ $labels.network }} NAME` lists them, and the log of their workers says why they fail. Then have
            them done with `mosaik queue retry`, or delete them.
            Manual: jobs.md, Look at a queue

      - alert: MosaikStreamDrops
        expr: |
          rate(mosaik_streams_producer_items_dropped_total[5m])
          / (rate(mosaik_streams_producer_items_dropped_total[5m]) + rate(mosaik_streams_producer_items_sent_total[5m])) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.stream }} on {{ $labels.instance }}: more than 5 % of the items are dropped"
          description: >-
            Consumers are slower than the producer. `mosaik streams {{ $labels.network }}` names them. Make them faster, or let
            the producer wait for them.
            Manual: streams.md, When a consumer lags
