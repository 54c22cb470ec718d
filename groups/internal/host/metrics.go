package host

import (
	"math"
	"math/bits"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik/groups/internal/bond"
	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/metric"
)

// metrics holds the metrics of all groups of a node. Every series has the constant label "network". A node may have
// thousands of groups, so per-group values are plain numbers until they are collected; see metric.Set.
type metrics struct {
	active          prometheus.Gauge
	quiescent       prometheus.Gauge
	pulses          prometheus.Counter
	pulseFrames     prometheus.Counter
	leaderTransfers prometheus.Counter
	groups          metric.Objects[groupMetrics]
	aggregate       bool // all groups share their series
}

func newMetrics(reg prometheus.Registerer, network string) (*metrics, error) {
	part := metric.New(reg, "groups", network)
	m := &metrics{
		active:          part.Gauge("active", "Groups that this process is a member of."),
		quiescent:       part.Gauge("resting", "Idle groups of this process, for which only shared heartbeats are exchanged."),
		pulses:          part.Counter("pulses_sent_total", "Heartbeats and heartbeat responses of idle groups."),
		pulseFrames:     part.Counter("pulse_frames_sent_total", "Frames that carried the heartbeats and heartbeat responses of idle groups; each frame covers all groups shared with one peer."),
		leaderTransfers: part.Counter("leaderships_handed_over_total", "Leadership transfers that this process started because it led too many groups."),
		groups:          metric.Register(part, groupSeries(part)),
	}
	return m, part.Err()
}

// group registers and returns the metrics of a group. They are exported until unregister is called.
func (m *metrics) group(name string, group id.ID) *groupMetrics {
	g := new(groupMetrics)
	key := metric.Key{Name: metric.Label(name, group), ID: group.Short()}
	if m.aggregate {
		key = metric.Key{Name: metric.AllID, ID: metric.AllID}
	}
	m.groups.Add(key, g)
	return g
}

// unregister removes the series of a stopped group.
func (m *metrics) unregister(g *groupMetrics) { m.groups.Remove(g) }

// groupMetrics holds the metrics of one group. The help strings in groupSeries document the fields.
type groupMetrics struct {
	bonds, committed, voters, nonVoters, size, online metric.Number
	leads, behind, expected                           metric.Number
	logEntries, logBytes, quorumLost, expendable      metric.Number

	sent, sentBytes, received, receivedBytes         metric.Number
	elections, leaderChanges, commands, dropped      metric.Number
	snapshots, snapshotsFailed                       metric.Number
	installed, fetchesFailed                         metric.Number
	stateSent, stateReceived                         metric.Number
	diverged, merges, forks, divergedCommands, stuck metric.Number
	ownTicketRejected, groupFailed, leaseReads       metric.Number
	upgradeBlocked, conflicts, damagedParts          metric.Number
	stateDiverged, zoneHoldsQuorum                   metric.Number
	damagedFiles, damageFound, verifiedBytes         metric.Number
	lastBackup                                       metric.Number // seconds since the Unix epoch
	lagging, blocked                                 metric.Number
	slow, disk                                       metric.Number // seconds

	clock atomic.Pointer[Clock]      // nil once the group has stopped
	drops atomic.Pointer[dropReport] // see mergeCopies.drops

	calls     [len(outcomes)]metric.Number
	latency   histogram
	fetchTime atomic.Pointer[histogram] // nil before the first fetch, which most groups never need

	rejectionsMu sync.Mutex
	rejections   map[string]uint64 // rejected bonds by reason; guarded by rejectionsMu
}

// outcomes maps the outcomes of calls to label values.
var outcomes = [...]struct {
	failure core.Failure
	label   string
}{
	{0, "applied"},
	{core.FailedOffline, "offline"},
	{core.FailedTooLarge, "too_large"},
	{core.FailedOverloaded, "overloaded"},
	{core.FailedCanceled, "cancelled"},
	{core.FailedClosed, "closed"},
	{core.FailedFenced, "replaced"},
	{core.FailedUnknown, "unknown"},
	{FailedRejected, "rejected"},
	{FailedStuck, "stuck"},
	{FailedDiskFull, "disk_full"},
	{FailedMemoryFull, "memory_full"},
}

func (m *groupMetrics) traffic() bond.Traffic {
	return bond.Traffic{Sent: counter{&m.sent}, SentBytes: counter{&m.sentBytes}, Received: counter{&m.received}, ReceivedBytes: counter{&m.receivedBytes}}
}

// counter adapts a metric.Number to bond.Counter.
type counter struct{ *metric.Number }

func (c counter) Add(x float64) { c.Number.Add(int(x)) }

// fetchTimes returns fetchTime, which it creates if necessary.
func (m *groupMetrics) fetchTimes() *histogram {
	m.fetchTime.CompareAndSwap(nil, new(histogram))
	return m.fetchTime.Load()
}

// countRejection counts a rejected bond.
func (m *groupMetrics) countRejection(reason string) {
	m.rejectionsMu.Lock()
	defer m.rejectionsMu.Unlock()
	if m.rejections == nil { // most groups never reject a bond
		m.rejections = make(map[string]uint64)
	}
	m.rejections[reason]++
}

// countApplied counts applied commands and sets the applied index.
func (m *groupMetrics) countApplied(commands int, index core.Index) {
	m.commands.Add(commands)
	m.committed.Set(int64(index))
}

// countSuccess counts a call that was applied locally, and records its latency.
func (m *groupMetrics) countSuccess(d time.Duration) {
	m.countOutcome(0)
	m.latency.observe(d, firstCallBucket)
}

// countOutcome counts a call by its outcome. Zero means success.
func (m *groupMetrics) countOutcome(f core.Failure) {
	for i := range outcomes {
		if outcomes[i].failure == f {
			m.calls[i].Inc()
		}
	}
}

// markStopped resets the gauges of a stopped group. Any cause other than ErrClosed counts as a failure.
func (m *groupMetrics) markStopped(cause error) {
	for _, n := range []*metric.Number{&m.online, &m.leads, &m.behind, &m.bonds, &m.quorumLost, &m.expendable, &m.zoneHoldsQuorum, &m.stuck, &m.ownTicketRejected, &m.upgradeBlocked, &m.conflicts, &m.damagedParts, &m.damagedFiles, &m.slow, &m.disk, &m.lagging, &m.blocked} {
		n.Set(0)
	}
	m.clock.Store(nil)
	m.groupFailed.Set(oneIf(cause != ErrClosed))
}

// updateStatus updates the metrics from a new engine status.
func (m *groupMetrics) updateStatus(before, after *core.Status) {
	if before.Leader != after.Leader && !after.Leader.IsZero() {
		m.leaderChanges.Inc()
	}
	if after.Role == core.RoleCandidate && (before.Role != core.RoleCandidate || before.Term != after.Term) {
		m.elections.Inc()
	}
	m.voters.Set(int64(after.Voters))
	m.expendable.Set(int64(expendable(after)))
	m.nonVoters.Set(int64(len(after.Members) - after.Voters))
	m.size.Set(int64(len(after.Members)))
	m.expected.Set(int64(after.Policy.Expect))
	m.logEntries.Set(int64(after.LogLast + 1 - after.LogFirst))
	m.logBytes.Set(int64(after.LogBytes))
	m.online.Set(oneIf(after.Online))
	m.leads.Set(oneIf(after.Role == core.RoleLeader))
	m.behind.Set(int64(after.Behind))
	m.conflicts.Set(int64(len(after.Conflicts)))
}

// expendable returns how many of the reachable voters with working disks can fail before the group loses its quorum.
func expendable(s *core.Status) int {
	healthy := 0
	for _, m := range s.Members {
		works := m.Reachable && m.Stalled == 0
		if m.ID == s.Member {
			works = s.DiskStalled == 0
		}
		if m.Voter && works {
			healthy++
		}
	}
	return max(healthy-(s.Voters/2+1), 0)
}

func oneIf(cond bool) int64 {
	if cond {
		return 1
	}
	return 0
}

// Each histogram bucket is twice as wide as the previous bucket.
const (
	buckets          = 20
	firstCallBucket  = 25 * time.Microsecond // upper bound of the first bucket for calls
	firstFetchBucket = time.Millisecond      // upper bound of the first bucket for fetches
)

// histogram counts durations. The zero value is ready for use.
type histogram struct {
	counts [buckets + 1]atomic.Uint64 // the last bucket has no upper bound
	sum    atomic.Int64
}

// observe counts a duration. first is the upper bound of the first bucket.
func (h *histogram) observe(d, first time.Duration) {
	i := 0
	if d > first {
		i = min(bits.Len64(uint64((d-1)/first)), buckets)
	}
	h.counts[i].Add(1)
	h.sum.Add(int64(d))
}

// groupSeries describes the series that every group has.
func groupSeries(part *metric.Subsystem) *metric.Set[groupMetrics] {
	s := metric.NewSet[groupMetrics](part, "group")
	s.MaxGauge("bonds", "Peers with an established bond in the group.", func(m *groupMetrics) *metric.Number { return &m.bonds })
	s.MaxGauge("applied_index", "Index of the last command applied on this member.", func(m *groupMetrics) *metric.Number { return &m.committed })
	s.MaxGauge("voters", "Voting members.", func(m *groupMetrics) *metric.Number { return &m.voters })
	s.MaxGauge("voters_expendable", "Voters that can fail before the group loses its quorum.", func(m *groupMetrics) *metric.Number { return &m.expendable })
	s.MaxGauge("zone_holds_quorum", "1 while the members are in several zones and the loss of one zone can leave the group without a quorum.", func(m *groupMetrics) *metric.Number { return &m.zoneHoldsQuorum })
	s.MaxGauge("learners", "Members without a vote.", func(m *groupMetrics) *metric.Number { return &m.nonVoters })
	s.MaxGauge("members", "Members.", func(m *groupMetrics) *metric.Number { return &m.size })
	s.MaxGauge("members_expected", "Expected number of members in the group's policy; 1 by default.", func(m *groupMetrics) *metric.Number { return &m.expected })
	s.MaxGauge("online", "1 while the group accepts commands on this member.", func(m *groupMetrics) *metric.Number { return &m.online })
	s.MaxGauge("leads", "1 while this member leads the group.", func(m *groupMetrics) *metric.Number { return &m.leads })
	s.MaxGauge("entries_behind", "Log entries that the leader has committed and this member has not applied, as of a second ago.", func(m *groupMetrics) *metric.Number { return &m.behind })
	s.MaxGauge("failed", "1 if the group has failed on this node and the program still has a handle to it.", func(m *groupMetrics) *metric.Number { return &m.groupFailed })
	s.MaxGauge("log_entries", "Entries in the log.", func(m *groupMetrics) *metric.Number { return &m.logEntries })
	s.MaxGauge("log_bytes", "Bytes of the entries in the log.", func(m *groupMetrics) *metric.Number { return &m.logBytes })
	s.MaxGauge("quorum_lost", "1 while the group has no quorum.", func(m *groupMetrics) *metric.Number { return &m.quorumLost })
	s.MaxGauge("stuck", "1 while this member cannot fetch the state of the group.", func(m *groupMetrics) *metric.Number { return &m.stuck })
	s.MaxGauge("state_diverged", "1 while this member's state is known to differ from other members, or its snapshots are not canonical.", func(m *groupMetrics) *metric.Number { return &m.stateDiverged })
	s.MaxGauge("parts_damaged", "Parts of the state that are damaged or missing on this member and are not repaired yet.", func(m *groupMetrics) *metric.Number { return &m.damagedParts })
	s.MaxGauge("files_damaged", "Parts, entry files and snapshots that are damaged or missing on this member and are not repaired yet.", func(m *groupMetrics) *metric.Number { return &m.damagedFiles })
	s.MaxGauge("last_backup_timestamp_seconds", "Time of the last completed backup of the group that this member knows of, in seconds since the Unix epoch; 0 if there is none.", func(m *groupMetrics) *metric.Number { return &m.lastBackup })
	s.MaxGauge("machine_slow_seconds", "Duration of the state machine call in progress; 0 unless it exceeds 5 s.", func(m *groupMetrics) *metric.Number { return &m.slow })
	s.MaxGauge("disk_stalled_seconds", "Time for which pending writes to the group's log have gone unconfirmed; 0 unless it exceeds 3 s.", func(m *groupMetrics) *metric.Number { return &m.disk })
	s.MaxGauge("blocked_seconds", "Time for which this member has been blocked, usually in a call of its store; 0 unless it exceeds 3 s.", func(m *groupMetrics) *metric.Number { return &m.blocked })
	s.MaxGauge("lagging", "1 while this member is online but not ready, because it stays behind its peers.", func(m *groupMetrics) *metric.Number { return &m.lagging })
	s.MaxGauge("own_ticket_refused", "1 while the group's validators reject this node's ticket.", func(m *groupMetrics) *metric.Number { return &m.ownTicketRejected })
	s.MaxGauge("upgrade_unfinished", "1 while members with an older program prevent the group from accepting all commands of the newest program.", func(m *groupMetrics) *metric.Number { return &m.upgradeBlocked })
	s.MaxGauge("history_conflicts", "Connected histories of the group that merge only on request.", func(m *groupMetrics) *metric.Number { return &m.conflicts })
	s.Counter("messages_sent_total", "Group messages sent.", func(m *groupMetrics) *metric.Number { return &m.sent })
	s.Counter("messages_received_total", "Group messages received.", func(m *groupMetrics) *metric.Number { return &m.received })
	s.Counter("sent_bytes_total", "Bytes of group messages sent.", func(m *groupMetrics) *metric.Number { return &m.sentBytes })
	s.Counter("received_bytes_total", "Bytes of group messages received.", func(m *groupMetrics) *metric.Number { return &m.receivedBytes })
	s.Counter("elections_total", "Leader elections in which this member was a candidate.", func(m *groupMetrics) *metric.Number { return &m.elections })
	s.Counter("leader_changes_total", "Leader changes seen by this member.", func(m *groupMetrics) *metric.Number { return &m.leaderChanges })
	s.Counter("commands_applied_total", "Commands applied on this member, from all members.", func(m *groupMetrics) *metric.Number { return &m.commands })
	s.Counter("lease_reads_total", "Strong queries that this member served from its lease, without contacting other members.", func(m *groupMetrics) *metric.Number { return &m.leaseReads })
	s.Counter("messages_dropped_total", "Messages dropped because the link was full or closed.", func(m *groupMetrics) *metric.Number { return &m.dropped })
	s.Counter("snapshots_installed_total", "Snapshots fetched from other members and installed.", func(m *groupMetrics) *metric.Number { return &m.installed })
	s.Counter("snapshot_fetches_failed_total", "Failed snapshot fetches.", func(m *groupMetrics) *metric.Number { return &m.fetchesFailed })
	s.Counter("snapshot_sent_bytes_total", "Snapshot bytes sent to other members.", func(m *groupMetrics) *metric.Number { return &m.stateSent })
	s.Counter("snapshot_received_bytes_total", "Snapshot bytes fetched from other members.", func(m *groupMetrics) *metric.Number { return &m.stateReceived })
	s.Counter("snapshots_diverged_total", "Snapshots whose hash differs from the hash that the group agreed on.", func(m *groupMetrics) *metric.Number { return &m.diverged })
	s.Counter("damage_found_total", "Parts, entry files and snapshots that were found damaged or missing on this member.", func(m *groupMetrics) *metric.Number { return &m.damageFound })
	s.Counter("verified_bytes_total", "Bytes of parts, entry files and snapshots that were verified in the background.", func(m *groupMetrics) *metric.Number { return &m.verifiedBytes })
	s.Counter("merges_total", "Merges of the group's histories seen by this member.", func(m *groupMetrics) *metric.Number { return &m.merges })
	s.Counter("forks_total", "Times that this member continued in a forked history after quorum loss.", func(m *groupMetrics) *metric.Number { return &m.forks })
	s.Counter("diverged_commands_total", "Commands of merged histories that were not reapplied unchanged.", func(m *groupMetrics) *metric.Number { return &m.divergedCommands })
	s.Aggregate(metric.Min, "online", "voters_expendable")
	s.Aggregate(metric.Sum, "leads", "log_entries", "log_bytes")

	calls := s.Desc("calls_total", "Calls of this member by outcome.", "outcome")
	latency := s.Desc("call_duration_seconds", "Time from submitting a call until its commands are applied on this member.")
	fetches := s.Desc("snapshot_fetch_duration_seconds", "Time from the start of a snapshot fetch until the state machine is restored.")
	snapshots := s.Desc("snapshots_written_total", "Snapshots written, by outcome.", "outcome")
	rejected := s.Desc("bonds_refused_total", "Rejected bonds, by reason.", "reason")
	ahead := s.Desc("time_ahead_seconds", "Offset of the group's time from this node's clock; negative if the group's time is behind.")
	dropped := s.Desc("merge_dropped_writes", "Acknowledged writes that merges have dropped, or an upper bound; 0 from 24 hours after the last such merge.")
	s.Retire = (*groupMetrics).addCounters
	s.CollectExtra = func(key metric.Key, ms []*groupMetrics, out chan<- prometheus.Metric) {
		show := func(desc *prometheus.Desc, kind prometheus.ValueType, value float64, labels ...string) {
			out <- prometheus.MustNewConstMetric(desc, kind, value, append([]string{key.Name, key.ID}, labels...)...)
		}
		total, droppedWrites := new(groupMetrics), uint64(0)
		for _, m := range ms {
			total.addCounters(m)
			droppedWrites += m.drops.Load().writes()
		}
		show(dropped, prometheus.GaugeValue, float64(droppedWrites))
		for i, o := range outcomes {
			if n := total.calls[i].Get(); o.failure == 0 || n > 0 {
				show(calls, prometheus.CounterValue, float64(n), o.label)
			}
		}
		show(snapshots, prometheus.CounterValue, float64(total.snapshots.Get()), "written")
		show(snapshots, prometheus.CounterValue, float64(total.snapshotsFailed.Get()), "failed")
		for reason, n := range total.rejections {
			show(rejected, prometheus.CounterValue, float64(n), reason)
		}
		if seconds, known := maxClockOffset(ms); known {
			show(ahead, prometheus.GaugeValue, seconds)
		}
		out <- total.latency.export(latency, firstCallBucket, key)
		out <- total.fetchTimes().export(fetches, firstFetchBucket, key)
	}
	return s
}

// maxClockOffset returns the offset, in seconds, between group time and the node's clock that has the largest
// magnitude. known is false if no group time is known.
func maxClockOffset(ms []*groupMetrics) (ahead float64, known bool) {
	for _, m := range ms {
		if c := m.clock.Load(); c != nil {
			x, ok := c.offset()
			if ok && (!known || x.Abs().Seconds() > math.Abs(ahead)) {
				ahead, known = x.Seconds(), true
			}
		}
	}
	return ahead, known
}

// addCounters adds the calls, snapshots, rejections and histograms of another group. Only the caller may use m.
func (m *groupMetrics) addCounters(other *groupMetrics) {
	add := func(to, n *metric.Number) { to.Set(to.Get() + n.Get()) }
	for i := range other.calls {
		add(&m.calls[i], &other.calls[i])
	}
	add(&m.snapshots, &other.snapshots)
	add(&m.snapshotsFailed, &other.snapshotsFailed)
	m.latency.add(&other.latency)
	if times := other.fetchTime.Load(); times != nil {
		m.fetchTimes().add(times)
	}
	other.rejectionsMu.Lock()
	defer other.rejectionsMu.Unlock()
	for reason, n := range other.rejections {
		if m.rejections == nil {
			m.rejections = make(map[string]uint64)
		}
		m.rejections[reason] += n
	}
}

// add adds the observations of another histogram.
func (h *histogram) add(other *histogram) {
	for i := range other.counts {
		if n := other.counts[i].Load(); n != 0 {
			h.counts[i].Add(n)
		}
	}
	h.sum.Add(other.sum.Load())
}

// export returns the histogram as a metric. first is the upper bound of the first bucket.
func (h *histogram) export(desc *prometheus.Desc, first time.Duration, key metric.Key) prometheus.Metric {
	bounds := make(map[float64]uint64, buckets)
	var count uint64
	for i := range h.counts {
		count += h.counts[i].Load()
		if i < buckets {
			bounds[(first << i).Seconds()] = count
		}
	}
	return prometheus.MustNewConstHistogram(desc, count, time.Duration(h.sum.Load()).Seconds(), bounds, key.Name, key.ID)
}
