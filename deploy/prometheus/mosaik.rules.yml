# Alerts for mosaik nodes. They use the metrics of `mosaik node --http` and of programs that use mosaik.WithMetrics.
#
# critical: commands are not accepted, or reads may be wrong. warning: investigate during working hours.
# A summary starts with the affected object. A description gives the remedy and names a page under docs/.
# docs/reference/monitoring.md lists the same alerts.
groups:
  - name: mosaik-groups
    rules:
      - alert: MosaikGroupOffline
        expr: max by (network, group, group_id) (mosaik_groups_online) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.group }}: the group accepts no commands"
          description: >-
            `mosaik groups '{{ $labels.network }}'` shows the reason and the missing voters. Restart them. Recover without
            them only if they are permanently lost.
            Manual: operate/troubleshooting.md, A group has no quorum

      - alert: MosaikGroupAtRisk
        expr: |
          max by (network, group, group_id) (mosaik_groups_voters_expendable) == 0
          and max by (network, group, group_id) (mosaik_groups_online) == 1
          and max by (network, group, group_id) (mosaik_groups_voters > 2 or mosaik_groups_members_expected > 2)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }}: one more failure stops the group"
          description: >-
            A voter is missing, and no other member has replaced it. `mosaik groups '{{ $labels.network }}'` names the
            voter. Restart it, or replace its host.
            Manual: operate/members.md, Replace a host

      # The delay outlasts a restart, during which the vote of a zone's only member moves to another zone.
      - alert: MosaikZoneHoldsQuorum
        expr: max by (network, group, group_id) (mosaik_groups_zone_holds_quorum) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }}: the loss of one zone can stop the group"
          description: >-
            `mosaik groups '{{ $labels.network }}'` shows the zone of each member. Restore the failed zone, add a member
            in a third zone, or set the zone of the members that have none.
            Manual: operate/members.md, When the quorum depends on one zone

      - alert: MosaikMemberOffline
        expr: |
          mosaik_groups_online == 0
          and on (network, group, group_id) max by (network, group, group_id) (mosaik_groups_online) == 1
          unless mosaik_groups_failed + mosaik_groups_stuck + mosaik_groups_own_ticket_refused + mosaik_groups_disk_stalled_seconds > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }} on {{ $labels.instance }}: only this member is offline"
          description: >-
            `mosaik groups '{{ $labels.network }}'` shows the reason. The member cannot reach the leader, or the other
            members reject its key or its types.
            Manual: operate/troubleshooting.md, A group does not start

      - alert: MosaikGroupFailed
        expr: mosaik_groups_failed == 1 unless on (job, instance) mosaik_logstore_failed == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }} on {{ $labels.instance }}: the group failed on this node"
          description: >-
            The log has the cause. If a command panicked, it will panic on the other members too, so change `Apply` to
            return a result for it. Then restart the process.
            Manual: operate/troubleshooting.md, A group fails on one node

      - alert: MosaikStateDiverged
        expr: mosaik_groups_state_diverged > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.group }} on {{ $labels.instance }}: the state differs from other members"
          description: >-
            Either the state machine is not deterministic, and reads may be wrong, or it encodes equal states
            differently. Run `mosaik compare '{{ $labels.network }}'` on that host for the report before you restart
            any member.
            Manual: operate/divergence.md, Read the report

      - alert: MosaikHistoryConflict
        expr: mosaik_groups_history_conflicts > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.group }} on {{ $labels.instance }}: the group has histories that do not merge"
          description: >-
            Two histories of the group both have writes, and one may serve no calls. `mosaik status '{{ $labels.network }}'`
            shows the command that merges them. If they are separate installations, give each its own network name.
            Manual: operate/split-brain.md, Resolve a conflict

      - alert: MosaikWritesDropped
        # The metric is a gauge, so the alert also fires if the merge precedes the first scrape.
        expr: mosaik_groups_merge_dropped_writes > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }} on {{ $labels.instance }}: a merge has dropped acknowledged writes"
          description: >-
            Two histories of the group have merged, and up to {{ $value | printf "%.0f" }}
            acknowledged writes of the losing history have no effect.
            On disk, the note in `mosaik status '{{ $labels.network }}'` names a copy of that history. Repeat the missing
            writes from it.
            The alert ends after 24 hours.
            Manual: operate/split-brain.md, What a merge keeps

      - alert: MosaikBackupOld
        expr: time() - (max by (network, group, group_id) (mosaik_groups_last_backup_timestamp_seconds) > 0) > 26 * 3600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }}: the last backup is more than 26 hours old"
          description: >-
            Check the job that makes the backups. `mosaik backup '{{ $labels.network }}' new-backup` makes one in that directory,
            or reports why it cannot. A group that was never backed up does not cause this alert.
            Manual: operate/monitoring.md, Alerts

      - alert: MosaikTimeDiffers
        expr: abs(mosaik_groups_time_ahead_seconds) > 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }} on {{ $labels.instance }}: the group's time differs from the node's clock"
          description: >-
            Check the host's clock. If it is right, the group's time is wrong, and so are the times of new log items and
            of periodic jobs. `mosaik groups '{{ $labels.network }}'` shows the direction and the repair.
            Manual: operate/clocks.md, When the time and a clock differ

      - alert: MosaikMemberStuck
        expr: mosaik_groups_stuck == 1 unless mosaik_groups_disk_stalled_seconds > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }} on {{ $labels.instance }}: the member cannot fetch the state"
          description: >-
            `mosaik groups '{{ $labels.network }}'` shows the error, which comes from `Restore` on this member or from
            `Snapshot` on the other members.
            Manual: operate/troubleshooting.md, A member cannot get the state

      - alert: MosaikMemberLags
        expr: |
          (mosaik_groups_entries_behind > 1000 or mosaik_groups_lagging == 1)
          unless mosaik_groups_stuck + mosaik_groups_machine_slow_seconds + mosaik_groups_disk_stalled_seconds > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }} on {{ $labels.instance }}: the member lags far behind"
          description: >-
            The member's disk, state machine or link is too slow, and `mosaik status '{{ $labels.network }}'` names the
            cause. Weak reads on this member are stale.
            Manual: operate/troubleshooting.md, A member is slow

      - alert: MosaikMachineSlow
        expr: mosaik_groups_machine_slow_seconds > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }} on {{ $labels.instance }}: a state machine call hangs"
          description: >-
            `mosaik groups '{{ $labels.network }}'` names the call. A state machine must not wait for other systems.
            Restart the process if the call does not return.
            Manual: operate/troubleshooting.md, A member is slow

      - alert: MosaikTicketRefused
        expr: mosaik_groups_own_ticket_refused == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }} on {{ $labels.instance }}: the node's ticket is rejected"
          description: >-
            The ticket has expired or was revoked. Give the node a new ticket. No restart is needed.
            Manual: operate/tickets.md, When a ticket is rejected

      # The node sets the label "due" from the lifetime of each credential, so one rule fits hours and years.
      - alert: MosaikCredentialExpires
        expr: mosaik_credential_expiry_timestamp_seconds{due="true"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.kind }} {{ $labels.name }} on {{ $labels.instance }}: a ticket or certificate expires soon or has expired"
          description: >-
            Its expiry is {{ $value | humanizeTimestamp }}. Write a new {{ $labels.kind }} to the file. No restart is needed.
            Manual: operate/monitoring.md, Expiring credentials

      - alert: MosaikUpgradeUnfinished
        expr: max by (network, group, group_id) (mosaik_groups_upgrade_unfinished) == 1
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }}: a member runs an older program"
          description: >-
            Commands with new fields fail until the member is upgraded or removed. `mosaik groups '{{ $labels.network }}'`
            names the member.
            Manual: guide/types.md, New fields in commands

      - alert: MosaikCommandsFail
        expr: |
          sum by (network, group, group_id) (rate(mosaik_groups_calls_total{outcome=~"offline|overloaded|stuck|unknown"}[5m]))
          / sum by (network, group, group_id) (rate(mosaik_groups_calls_total[5m])) > 0.05
          and max by (network, group, group_id) (mosaik_groups_online) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }}: over 5% of commands fail"
          description: >-
            The outcome label of mosaik_groups_calls_total shows why. offline: the leader changes often, so check the
            network and the load. overloaded: commands arrive faster than the group can commit them. stuck: one member
            cannot make progress.
            Manual: reference/groups.md, Settings

      - alert: MosaikCommandsSlow
        expr: |
          histogram_quantile(0.99, sum by (network, group, group_id, le) (rate(mosaik_groups_call_duration_seconds_bucket[5m]))) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }}: p99 command latency exceeds 1s"
          description: >-
            Check the disks of the voters, the round-trip times between them, and the time spent in the state machine.
            Manual: operate/troubleshooting.md, A member is slow

  - name: mosaik-nodes
    rules:
      # The targets that have ever reported a node. A node's own metrics disappear when it stops.
      - record: instance:mosaik_node:seen
        expr: |
          group by (job, instance, network) (mosaik_node_info)
          or on (job, instance) (instance:mosaik_node:seen and on (job, instance) up)

      # The same for jobs, because a replaced pod is a new target, which may never report a node. Its job has no targets
      # in between.
      - record: job:mosaik_node:seen
        expr: |
          group by (job, network) (mosaik_node_info)
          or on (job) (job:mosaik_node:seen and on (job) max_over_time(up[1h]))

      # MosaikGroupOffline cannot fire when no node is left to report its groups.
      - alert: MosaikAllNodesDown
        expr: |
          group by (network) (instance:mosaik_node:seen or job:mosaik_node:seen and on (job) max by (job) (up) == 0)
          unless on (network) (instance:mosaik_node:seen and on (job, instance) up == 1)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.network }}: no node of the network responds"
          description: >-
            All processes are down, or Prometheus cannot scrape them, for example because a certificate has expired.
            The list of targets in Prometheus shows the error. Restart the nodes, or repair the scrapes.
            Manual: operate/monitoring.md, Alerts

      - alert: MosaikNodeDown
        expr: instance:mosaik_node:seen and on (job, instance) up == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the node does not respond"
          description: >-
            The process, its host or the network path is down. Restart the process. If the host is lost, start the
            service on a new host at the same address. If the node was decommissioned, remove it from the Prometheus
            targets.
            Manual: operate/members.md, Replace a host

      - alert: MosaikNodeRestarts
        expr: changes(mosaik_node_start_time_seconds[15m]) > 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the node restarts repeatedly"
          description: >-
            The node has restarted more than three times in 15 minutes. The last lines of its log show why it exits.
            Common causes are a faulty disk and a command that panics.
            Manual: operate/troubleshooting.md, A group fails on one node

      - alert: MosaikAddressUnreached
        expr: |
          mosaik_discovery_addresses_unreached > 0
          unless on (network) (instance:mosaik_node:seen and on (job, instance) up == 0)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: a configured peer is unreachable"
          description: >-
            The address is wrong, a firewall blocks it, or the node at that address has another network name or secret.
            Run `mosaik doctor '{{ $labels.network }}'` on this host, with the environment of the service.
            Manual: operate/troubleshooting.md, Nodes do not find each other

      - alert: MosaikRelayNearLimit
        expr: mosaik_network_relay_near_limit > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the relay uses at least 90% of a limit"
          description: >-
            At its limit for {{ $labels.limit }}, the relay rejects or slows down connections to nodes behind a NAT.
            Start more nodes that all others can reach, or open the ports of the busiest nodes behind a NAT.
            Manual: operate/network.md, Relay capacity

      - alert: MosaikLogDropped
        expr: rate(mosaik_log_lines_dropped_total[5m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: log lines are dropped"
          description: >-
            The log handler blocks or is too slow. Check the disk or the collector behind it, or lower the log volume.
            Manual: operate/monitoring.md, Logs

  - name: mosaik-store
    rules:
      - alert: MosaikStoreFailed
        expr: mosaik_logstore_failed == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.dir }} on {{ $labels.instance }}: the store and its groups failed"
          description: >-
            The log has the error. Repair or replace the disk, and restart the process.
            Manual: operate/storage.md, The disk fails

      - alert: MosaikDiskFull
        expr: mosaik_logstore_full == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.dir }} on {{ $labels.instance }}: the disk is full, and writes are rejected"
          description: >-
            Enlarge the disk, remove other files from it, or delete data. Writes resume without a restart.
            Manual: operate/storage.md, A full disk

      - alert: MosaikDiskAlmostFull
        expr: |
          (mosaik_logstore_free_bytes - mosaik_logstore_reserve_bytes) / mosaik_logstore_filesystem_bytes < 0.1
          unless mosaik_logstore_full == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.dir }} on {{ $labels.instance }}: under 10% of the disk is left above the reserve"
          description: >-
            Writes that add data are rejected once the free space is below the reserve. Enlarge the disk, or lower the
            limits of the logs.
            Manual: operate/storage.md, A full disk

      - alert: MosaikMemoryFull
        expr: mosaik_memory_full == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: the memory is full, and writes are rejected"
          description: >-
            Delete data, or start workers for the queues that grow. If writes do not resume, restart one member at a time.
            Manual: operate/memory.md, Full memory

      - alert: MosaikMemoryAlmostFull
        expr: |
          mosaik_memory_used_bytes{use="data"} / ignoring (use) mosaik_memory_capacity_bytes > 0.85
          unless mosaik_memory_full == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the data uses over 85% of the memory that it may use"
          description: >-
            Writes that add data are rejected at 100%. Delete data, or restart the members one at a time with a higher
            memory limit.
            Manual: operate/memory.md, Full memory

      - alert: MosaikDataDamaged
        expr: mosaik_groups_files_damaged > 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.group }} on {{ $labels.instance }}: damaged files are not repaired"
          description: >-
            `mosaik groups '{{ $labels.network }}'` shows which kind of file is damaged. A part needs a reachable member
            with an intact copy, or a backup.
            Manual: operate/storage.md, Damage

      - alert: MosaikDamageFound
        expr: mosaik_groups_damage_found_total > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }} on {{ $labels.instance }}: damaged files were found"
          description: >-
            The node repairs the files if it can, but its disk may be failing. Check the kernel log. The alert ends when
            the node restarts.
            Manual: operate/storage.md, Damage

      - alert: MosaikDiskStalled
        expr: max by (job, instance, network) (mosaik_groups_disk_stalled_seconds) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: disk writes do not complete"
          description: >-
            Other members take over the groups that this node led. Replace the host if the disk does not recover.
            Manual: operate/storage.md, The disk fails

      - alert: MosaikDiskSlow
        expr: |
          histogram_quantile(0.99, sum by (job, instance, dir, le) (rate(mosaik_logstore_batch_duration_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.dir }} on {{ $labels.instance }}: p99 disk latency exceeds 0.5s"
          description: >-
            Commands wait for the disks of a quorum. Find out what else uses this disk, or move the store to a faster
            disk.
            Manual: operate/storage.md, Slow disks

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
          summary: "{{ $labels.function }}: over 5% of calls return errors"
          description: >-
            Errors that the caller causes, such as "not found", are not counted. The code label of
            mosaik_functions_handler_errors_total identifies the errors. Panics have the code "internal" and are logged.
            Manual: guide/functions.md, Guarantees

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
          summary: "{{ $labels.function }}: over 5% of calls get no response"
          description: >-
            No node serves the function, all handlers are busy, or they reject the callers.
            `mosaik status '{{ $labels.network }}'` shows which. Start more nodes that serve the function.
            Manual: guide/functions.md, Load balancing

      # The status 504 does not count, because clients choose their timeouts.
      - alert: MosaikHTTPRequestsFail
        expr: |
          sum by (job, instance, network) (rate(mosaik_http_requests_total{status=~"5..", status!="504"}[5m]))
          / sum by (job, instance, network) (rate(mosaik_http_requests_total[5m])) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: over 5% of HTTP requests get a server error"
          description: >-
            The route and status labels of mosaik_http_requests_total identify the requests. For 503 and 507,
            `mosaik status '{{ $labels.network }}'` shows the cause. 500 is usually the error of a function.
            Manual: reference/http-api.md, Errors

      - alert: MosaikHTTPRequestsDenied
        expr: |
          sum by (job, instance, network) (rate(mosaik_http_requests_total{status=~"401|403"}[5m]))
          / sum by (job, instance, network) (rate(mosaik_http_requests_total[5m])) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: over 5% of HTTP requests are denied access"
          description: >-
            401: a token is missing, has expired or was revoked, or the server lacks the issuer's key. 403: a token lacks
            a scope, or the origin is not allowed. The clients' errors name the cause.
            Manual: operate/http-access.md, Scoped tokens

      - alert: MosaikCollectionNearQuota
        expr: max by (network, collection, collection_id) (mosaik_collections_size_bytes / (mosaik_collections_quota_bytes > 0)) > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.collection }}: over 80% of the quota is used"
          description: >-
            Writes that would exceed the quota are rejected. Delete elements, or raise the quota if every node has
            enough memory. A log has this limit until you set its retention with --keep-bytes.
            Manual: guide/collections.md, Limit the size

      - alert: MosaikJobsSetAside
        expr: max by (network, collection, collection_id) (mosaik_collections_jobs{state="failed"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.collection }}: the queue has failed (dead-letter) jobs"
          description: >-
            {{ $queue := $labels.collection | reReplaceAll "^queue " "" | reReplaceAll "'" "'\\''" -}}
            `mosaik queue jobs '{{ $labels.network }}' -- '{{ $queue }}'` lists the jobs, and the workers' logs show why they fail.
            Retry them with `mosaik queue retry-failed '{{ $labels.network }}' -- '{{ $queue }}'`, or remove them with
            `mosaik queue purge-failed '{{ $labels.network }}' -- '{{ $queue }}'`.
            Manual: guide/jobs.md, Dead letters

      # A plain priority queue may keep its entries indefinitely, so the queue must hold jobs or have had a worker.
      # A member forgets its own calls of Enqueue when it restarts, so the rule looks back.
      # A large backlog is no fault while it shrinks.
      - alert: MosaikQueueNotDraining
        expr: |
          max by (network, collection, collection_id) (mosaik_collections_oldest_ready_job_seconds) > 600
          and on (network, collection_id)
            (mosaik_collections_jobs_completed_total > 0 or mosaik_collections_job_attempts_failed_total > 0
              or max_over_time(mosaik_collections_jobs{state=~"taken|failed"}[1d]) > 0
              or max_over_time(mosaik_collections_queue_holds_jobs[1d]) > 0)
          unless
            max by (network, collection, collection_id) (mosaik_collections_jobs{state="ready"})
            < max by (network, collection, collection_id) (mosaik_collections_jobs{state="ready"} offset 10m)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.collection }}: jobs wait over 10m in a queue, and the backlog does not shrink"
          description: >-
            {{ $queue := $labels.collection | reReplaceAll "^queue " "" | reReplaceAll "'" "'\\''" -}}
            Start workers, or raise their concurrency. `mosaik queue jobs '{{ $labels.network }}' -- '{{ $queue }}'` shows whether jobs
            fail or hang.
            Manual: guide/jobs.md, Monitor a queue

      # A schedule is blocked only if no member can enqueue its tick, so the rule takes the minimum. Readers enqueue no
      # ticks, and lack the series schedules_skipping. The 15 minutes allow a frequent job to overrun several ticks,
      # and start again when another job blocks the schedule.
      - alert: MosaikScheduleStopped
        expr: |
          max by (network, collection, collection_id) (mosaik_collections_schedules_skipping) > 0
          unless on (network, collection, collection_id) changes(mosaik_collections_schedule_blocking_job_timestamp_seconds[5m]) > 0
          or min by (network, collection, collection_id) (mosaik_collections_schedules_blocked and mosaik_collections_schedules_skipping) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.collection }}: a schedule is blocked, or keeps skipping its ticks"
          description: >-
            {{ $queue := $labels.collection | reReplaceAll "^queue " "" | reReplaceAll "'" "'\\''" -}}
            `mosaik queue schedules '{{ $labels.network }}' -- '{{ $queue }}'` shows the schedule and the cause. Remove a job that hangs or
            keeps failing, make room in the queue, or install the time zone.
            Manual: guide/jobs.md, If a schedule stops

      - alert: MosaikLogConsumerBehind
        expr: max by (network, collection, collection_id, kind, consumer) (mosaik_collections_log_retention_used_ratio) >= 0.75
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.collection }}: a consumer's backlog takes 75% of the log's retention"
          description: >-
            The consumer {{ $labels.consumer }} ({{ $labels.kind }}) is about to lose items, or to fill a log that keeps
            unread items. Start it or speed it up, raise the retention, or delete the consumer if it is no longer used.
            Manual: guide/log.md, Monitor the lag

      # A cursor's count returns to zero when it moves on. A worker group's count stays, so only its growth matters.
      - alert: MosaikLogItemsLost
        expr: |
          max by (network, collection, collection_id, kind, consumer) (
            mosaik_collections_log_lost_items{kind="cursor"} or delta(mosaik_collections_log_lost_items{kind="workers"}[1h])
          ) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.collection }}: a consumer has lost items to retention or as dropped dead letters"
          description: >-
            The consumer {{ $labels.consumer }} ({{ $labels.kind }}) has lost items. Repair its results from another source,
            and let it continue with the oldest item.
            Manual: guide/log.md, Retention

      - alert: MosaikLogDeadLetters
        expr: max by (network, collection, collection_id, consumer) (mosaik_collections_log_failed_items) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.collection }}: a worker group has dead letters"
          description: >-
            The logs of the workers of {{ $labels.consumer }} show why the items fail. Retry the items before retention
            removes them, or purge them.
            Manual: guide/log.md, Workers

      # A slow consumer that makes progress is ordinary backpressure, and resets the metric.
      - alert: MosaikStreamStalled
        expr: mosaik_streams_producer_stalled_seconds > 60
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.stream }} on {{ $labels.instance }}: a consumer that does not read holds up the stream"
          description: >-
            The producer is blocked, so the other consumers receive nothing either. `mosaik streams '{{ $labels.network }}'`
            names the consumer. Restart it, or set `StallTimeout` on the producer.
            Manual: guide/streams.md, When a consumer lags

      - alert: MosaikStreamDrops
        expr: |
          rate(mosaik_streams_producer_items_dropped_total[5m])
          / (rate(mosaik_streams_producer_items_dropped_total[5m]) + rate(mosaik_streams_producer_items_sent_total[5m])) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.stream }} on {{ $labels.instance }}: over 5% of items are dropped"
          description: >-
            Consumers are slower than the producer. `mosaik streams '{{ $labels.network }}'` names them. Make them faster,
            or let the producer apply backpressure.
            Manual: guide/streams.md, When a consumer lags
