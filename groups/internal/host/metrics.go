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
	"github.com/mosaik-go/mosaik/internal/metric"
)

// metrics are the series of all groups of a node. Every series has the constant label network. Those of a group are plain
// numbers until they are read, see metric.Set: a node may have thousands of groups.
type metrics struct {
	active      prometheus.Gauge
	resting     prometheus.Gauge
	pulses      prometheus.Counter
	pulseFrames prometheus.Counter
	handedOver  prometheus.Counter
	groups      *metric.Set[groupMetrics]
}

func newMetrics(reg prometheus.Registerer, network string) (*metrics, error) {
	part := metric.Of(reg, "groups", network)
	m := &metrics{
		active:      part.Gauge("active", "Groups that this process takes part in."),
		resting:     part.Gauge("resting", "Idle groups of this process, for which only shared heartbeats are exchanged."),
		pulses:      part.Counter("pulses_sent_total", "Heartbeats of groups at rest, and answers to them."),
		pulseFrames: part.Counter("pulse_frames_sent_total", "Frames that carried the heartbeats of groups at rest and the answers to them, one per peer and time."),
		handedOver:  part.Counter("leaderships_handed_over_total", "Groups whose leadership this process gave away since it led too many."),
		groups:      metric.Register(part, groupSeries(part)),
	}
	return m, part.Err()
}

// group returns the numbers of a group, which are shown until forget.
func (m *metrics) group(name string, group id.ID) *groupMetrics {
	g := new(groupMetrics)
	m.groups.Add(metric.Thing{Name: metric.Label(name, group), ID: group.Short()}, g)
	return g
}

// forget drops the series of a group that is over.
func (m *metrics) forget(g *groupMetrics) { m.groups.Remove(g) }

// groupMetrics are the numbers of one group.
type groupMetrics struct {
	bonds, committed, voters, nonVoters, size, online metric.Number
	leads, behind, expected                           metric.Number
	logEntries, logBytes, quorumLost, expendable      metric.Number

	sent, sentBytes, received, receivedBytes metric.Number
	elections, leaders, commands, dropped    metric.Number
	snapshots, snapshotsFailed               metric.Number
	installed, fetchesFailed                 metric.Number
	stateSent, stateReceived                 metric.Number
	diverged, merges, forks, untaken, stuck  metric.Number
	unwelcome, broken, leaseReads            metric.Number
	heldBack, conflicts                      metric.Number
	slow, disk                               metric.Number // seconds

	clock atomic.Pointer[groupClock] // nil once the group is over

	calls     [len(outcomes)]metric.Number
	latency   histogram
	fetchTime histogram

	refusalsMu sync.Mutex
	refusals   map[string]uint64 // bonds by reason; guarded by refusalsMu
}

// outcomes of calls.
var outcomes = [...]struct {
	failure core.Failure
	label   string
}{
	{0, "applied"},
	{core.FailedOffline, "offline"},
	{core.FailedTooLarge, "too_large"},
	{core.FailedOverloaded, "overloaded"},
	{core.FailedCancelled, "cancelled"},
	{core.FailedClosed, "closed"},
	{core.FailedFenced, "replaced"},
	{core.FailedUnknown, "unknown"},
	{Rejected, "rejected"},
	{StuckCall, "stuck"},
}

func (m *groupMetrics) traffic() bond.Traffic {
	return bond.Traffic{Sent: counter{&m.sent}, SentBytes: counter{&m.sentBytes}, Received: counter{&m.received}, ReceivedBytes: counter{&m.receivedBytes}}
}

// counter is a number as package bond counts with it.
type counter struct{ *metric.Number }

func (c counter) Add(x float64) { c.Number.Add(int(x)) }

// refused counts a bond that was.
func (m *groupMetrics) refused(reason string) {
	m.refusalsMu.Lock()
	defer m.refusalsMu.Unlock()
	if m.refusals == nil { // few groups ever refuse a bond
		m.refusals = make(map[string]uint64)
	}
	m.refusals[reason]++
}

// applied counts commands that the machine has applied, up to the index.
func (m *groupMetrics) applied(commands int, index core.Index) {
	m.commands.Add(commands)
	m.committed.Set(int64(index))
}

// done counts a call that was applied here.
func (m *groupMetrics) done(d time.Duration) {
	m.failed(0)
	m.latency.observe(d, callFirst)
}

// failed counts a call that was not.
func (m *groupMetrics) failed(f core.Failure) {
	for i := range outcomes {
		if outcomes[i].failure == f {
			m.calls[i].Inc()
		}
	}
}

// end shows that the group is over, for a cause other than ErrClosed because it failed.
func (m *groupMetrics) end(cause error) {
	for _, n := range []*metric.Number{&m.online, &m.leads, &m.behind, &m.bonds, &m.quorumLost, &m.expendable, &m.stuck, &m.unwelcome, &m.heldBack, &m.conflicts, &m.slow, &m.disk} {
		n.Set(0)
	}
	m.clock.Store(nil)
	m.broken.Set(oneIf(cause != ErrClosed))
}

// status follows the engine.
func (m *groupMetrics) status(before, after *core.Status) {
	if before.Leader != after.Leader && !after.Leader.IsZero() {
		m.leaders.Inc()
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

// expendable returns how many of the voters that are here, and whose disks work, may fail before the group takes no commands.
func expendable(s *core.Status) int {
	here := 0
	for _, m := range s.Members {
		works := m.Reachable && m.Stalled == 0
		if m.ID == s.Member {
			works = s.DiskStalled == 0
		}
		if m.Voter && works {
			here++
		}
	}
	return max(here-(s.Voters/2+1), 0)
}

func oneIf(is bool) int64 {
	if is {
		return 1
	}
	return 0
}

// Histograms have buckets each twice as wide as the one before.
const (
	buckets    = 20
	callFirst  = 25 * time.Microsecond // upper bound of the first bucket of calls
	fetchFirst = time.Millisecond      // and of fetches
)

// histogram counts durations. The zero value is ready for use.
type histogram struct {
	counts [buckets + 1]atomic.Uint64 // the last is for what is beyond all bounds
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
func groupSeries(part *metric.Part) *metric.Set[groupMetrics] {
	s := metric.NewSet[groupMetrics](part, "group")
	s.Largest("bonds", "Peers of the group with a proven link.", func(m *groupMetrics) *metric.Number { return &m.bonds })
	s.Largest("applied_index", "Index of the last command applied here.", func(m *groupMetrics) *metric.Number { return &m.committed })
	s.Largest("voters", "Voting members.", func(m *groupMetrics) *metric.Number { return &m.voters })
	s.Largest("voters_expendable", "Voters that may fail before the group takes no commands.", func(m *groupMetrics) *metric.Number { return &m.expendable })
	s.Largest("learners", "Members without a vote.", func(m *groupMetrics) *metric.Number { return &m.nonVoters })
	s.Largest("members", "Members.", func(m *groupMetrics) *metric.Number { return &m.size })
	s.Largest("members_expected", "Members that the group was told to count on when it began, 1 if it was not told.", func(m *groupMetrics) *metric.Number { return &m.expected })
	s.Largest("online", "1 while the group takes commands here.", func(m *groupMetrics) *metric.Number { return &m.online })
	s.Largest("leads", "1 while this member leads the group.", func(m *groupMetrics) *metric.Number { return &m.leads })
	s.Largest("entries_behind", "Entries of the log that the leader has committed and this member has not applied, as of a second ago.", func(m *groupMetrics) *metric.Number { return &m.behind })
	s.Largest("failed", "1 while the group is over here because it failed and the program still has a handle of it.", func(m *groupMetrics) *metric.Number { return &m.broken })
	s.Largest("log_entries", "Entries in the log.", func(m *groupMetrics) *metric.Number { return &m.logEntries })
	s.Largest("log_bytes", "Bytes of the entries in the log.", func(m *groupMetrics) *metric.Number { return &m.logBytes })
	s.Largest("quorum_lost", "1 while there is no majority of voters.", func(m *groupMetrics) *metric.Number { return &m.quorumLost })
	s.Largest("stuck", "1 while this member cannot get the state of the group.", func(m *groupMetrics) *metric.Number { return &m.stuck })
	s.Largest("machine_slow_seconds", "For how long the present call of the state machine has lasted, 0 unless that is longer than 5 s.", func(m *groupMetrics) *metric.Number { return &m.slow })
	s.Largest("disk_stalled_seconds", "For how long the disk of the group's log has confirmed no write though some wait, 0 unless that is longer than 3 s.", func(m *groupMetrics) *metric.Number { return &m.disk })
	s.Largest("own_ticket_refused", "1 while the validators of the group refuse this node's own ticket.", func(m *groupMetrics) *metric.Number { return &m.unwelcome })
	s.Largest("upgrade_unfinished", "1 while members with an older program keep the group from taking all commands of the newest one.", func(m *groupMetrics) *metric.Number { return &m.heldBack })
	s.Largest("history_conflicts", "Connected histories of the group that were bootstrapped separately on disk and do not merge.", func(m *groupMetrics) *metric.Number { return &m.conflicts })
	s.Counter("messages_sent_total", "Group messages sent.", func(m *groupMetrics) *metric.Number { return &m.sent })
	s.Counter("messages_received_total", "Group messages received.", func(m *groupMetrics) *metric.Number { return &m.received })
	s.Counter("sent_bytes_total", "Bytes of group messages sent.", func(m *groupMetrics) *metric.Number { return &m.sentBytes })
	s.Counter("received_bytes_total", "Bytes of group messages received.", func(m *groupMetrics) *metric.Number { return &m.receivedBytes })
	s.Counter("elections_total", "Candidacies of this member.", func(m *groupMetrics) *metric.Number { return &m.elections })
	s.Counter("leader_changes_total", "Changes of the leader as seen by this member.", func(m *groupMetrics) *metric.Number { return &m.leaders })
	s.Counter("commands_applied_total", "Commands applied here, from all members.", func(m *groupMetrics) *metric.Number { return &m.commands })
	s.Counter("lease_reads_total", "Strong queries that this member answered by its lease, without asking the others.", func(m *groupMetrics) *metric.Number { return &m.leaseReads })
	s.Counter("messages_dropped_total", "Messages not sent because the link was full or gone.", func(m *groupMetrics) *metric.Number { return &m.dropped })
	s.Counter("snapshots_installed_total", "States fetched from other members and taken over.", func(m *groupMetrics) *metric.Number { return &m.installed })
	s.Counter("snapshot_fetches_failed_total", "Fetches of the state that failed.", func(m *groupMetrics) *metric.Number { return &m.fetchesFailed })
	s.Counter("snapshot_sent_bytes_total", "Bytes of state sent to members that fetch it.", func(m *groupMetrics) *metric.Number { return &m.stateSent })
	s.Counter("snapshot_received_bytes_total", "Bytes of state fetched from other members.", func(m *groupMetrics) *metric.Number { return &m.stateReceived })
	s.Counter("snapshots_diverged_total", "Snapshots that differ from what the group agreed on.", func(m *groupMetrics) *metric.Number { return &m.diverged })
	s.Counter("merges_total", "Histories of the group that became one, as seen by this member.", func(m *groupMetrics) *metric.Number { return &m.merges })
	s.Counter("forks_total", "Times that this member continued without a lost majority.", func(m *groupMetrics) *metric.Number { return &m.forks })
	s.Counter("diverged_commands_total", "Commands of merged histories that were not taken over as they are.", func(m *groupMetrics) *metric.Number { return &m.untaken })

	calls := s.Desc("calls_total", "Calls of this member by outcome.", "outcome")
	latency := s.Desc("call_duration_seconds", "Time from submitting a call to its commands being applied here.")
	fetches := s.Desc("snapshot_fetch_duration_seconds", "Time from the beginning of a fetch of the state to the machine being ready.")
	snapshots := s.Desc("snapshots_written_total", "Snapshots of the state written for members that may need it, by outcome.", "outcome")
	refused := s.Desc("bonds_refused_total", "Bonds refused, by reason.", "reason")
	ahead := s.Desc("time_ahead_seconds", "By how much the group's time is ahead of this node's clock, negative if it is behind.")
	s.Each = func(is metric.Thing, ms []*groupMetrics, out chan<- prometheus.Metric) {
		show := func(desc *prometheus.Desc, kind prometheus.ValueType, value float64, labels ...string) {
			out <- prometheus.MustNewConstMetric(desc, kind, value, append([]string{is.Name, is.ID}, labels...)...)
		}
		sum := func(of func(*groupMetrics) *metric.Number) (total float64) {
			for _, m := range ms {
				total += float64(of(m).Get())
			}
			return total
		}
		for i, o := range outcomes {
			if n := sum(func(m *groupMetrics) *metric.Number { return &m.calls[i] }); o.failure == 0 || n > 0 {
				show(calls, prometheus.CounterValue, n, o.label)
			}
		}
		show(snapshots, prometheus.CounterValue, sum(func(m *groupMetrics) *metric.Number { return &m.snapshots }), "written")
		show(snapshots, prometheus.CounterValue, sum(func(m *groupMetrics) *metric.Number { return &m.snapshotsFailed }), "failed")
		for reason, n := range refusalsOf(ms) {
			show(refused, prometheus.CounterValue, float64(n), reason)
		}
		if seconds, known := aheadOf(ms); known {
			show(ahead, prometheus.GaugeValue, seconds)
		}
		out <- histogramOf(latency, callFirst, is, ms, func(m *groupMetrics) *histogram { return &m.latency })
		out <- histogramOf(fetches, fetchFirst, is, ms, func(m *groupMetrics) *histogram { return &m.fetchTime })
	}
	return s
}

// aheadOf returns the largest difference between the time of a group and the node's clock, if the group's time is known.
func aheadOf(ms []*groupMetrics) (ahead float64, known bool) {
	for _, m := range ms {
		if c := m.clock.Load(); c != nil {
			if x, ok := c.ahead(); ok && (!known || math.Abs(x) > math.Abs(ahead)) {
				ahead, known = x, true
			}
		}
	}
	return ahead, known
}

// refusalsOf adds up the refused bonds by reason.
func refusalsOf(ms []*groupMetrics) map[string]uint64 {
	sum := make(map[string]uint64)
	for _, m := range ms {
		m.refusalsMu.Lock()
		for reason, n := range m.refusals {
			sum[reason] += n
		}
		m.refusalsMu.Unlock()
	}
	return sum
}

func histogramOf(desc *prometheus.Desc, first time.Duration, is metric.Thing, ms []*groupMetrics, of func(*groupMetrics) *histogram) prometheus.Metric {
	bounds := make(map[float64]uint64, buckets)
	var count uint64
	var sum time.Duration
	for i := range buckets + 1 {
		for _, m := range ms {
			count += of(m).counts[i].Load()
		}
		if i < buckets {
			bounds[(first << i).Seconds()] = count
		}
	}
	for _, m := range ms {
		sum += time.Duration(of(m).sum.Load())
	}
	return prometheus.MustNewConstHistogram(desc, count, sum.Seconds(), bounds, is.Name, is.ID)
}
