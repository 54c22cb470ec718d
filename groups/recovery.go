package groups

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/host"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/base/names"
)

// LeadershipTransfer transfers leadership to a peer, which must be a reachable voter that is not far behind. It returns
// when this member sees the peer as the leader, and fails if that takes more than three seconds plus eight round trips.
// In-flight calls wait for the transfer and are not lost.
func (g *handle) LeadershipTransfer(ctx context.Context, to PeerID) error {
	const op = "groups: transfer leadership"
	if err := g.checkUsable(ctx); err != nil {
		return fmt.Errorf("%s: %w", op, err)
	}
	ctx, stop := g.outlastLeadership(ctx)
	defer stop()
	if _, err := g.request(ctx, &core.Request{Kind: core.RequestTransfer, Peer: to}); err != nil {
		return fmt.Errorf("%s to %s: %w", op, g.host.Names().Describe(to), err)
	}
	return nil
}

// Plan describes what [Group.Recover] would do: the surviving members continue without the missing voters.
type Plan struct {
	// Needed is true if the group has no quorum and this member is offline. Otherwise Recover fails.
	Needed bool
	// History is the short name of the history that would be abandoned.
	History string
	// Survivors lists the members that responded, including this member.
	Survivors []Survivor
	// Missing lists the voters that did not respond.
	Missing []Missing
	// Founder is the survivor with the most complete log. It starts the new history, and the other survivors join it.
	Founder PeerID
	// Lossless is true if the recovery cannot lose acknowledged commands.
	Lossless bool

	plan  *core.Plan
	names *names.Table
}

// Survivor is a reachable member that takes part in a recovery.
type Survivor struct {
	Peer      PeerID
	Voter     bool
	Term      uint64 // Raft term of its last log entry
	Last      uint64 // Raft index of its last log entry
	Committed Index  // number of commands that it knows to be committed
}

// Missing is a voter that is unavailable.
type Missing struct {
	Peer PeerID
	Why  string
	Dead bool      // it is proven never to return as the same member
	Seen time.Time // time of the last contact; zero if there was none
}

// String returns a multi-line description of the plan.
func (p Plan) String() string {
	var b strings.Builder
	if !p.Needed {
		b.WriteString("the group has a quorum, or had one until just now: there is nothing to recover")
		return b.String()
	}
	fmt.Fprintf(&b, "recovery of history %s: %s continues", p.History, p.names.Describe(p.Founder))
	if n := len(p.Survivors) - 1; n > 0 {
		b.WriteString(" with " + humanize.Count(n, "other member"))
	} else {
		b.WriteString(" alone")
	}
	if p.Lossless {
		b.WriteString("\n  no acknowledged command can be missing")
	} else {
		b.WriteString("\n  commands that only the missing voters have are lost, unless those voters return")
	}
	if len(p.Missing) > 0 {
		b.WriteString("\n  if the missing voters return, the recovered history wins")
	}
	if len(p.Missing) > 0 && !p.Lossless {
		b.WriteString("; by default, the commands that only they have are then saved and reported, " +
			"and a collection applies those that change no newer data" +
			"\n  if their log is compacted, they report a conflict; to avoid all that, start the old hosts with empty directories" +
			"\n  the old history wins instead if it has a quorum now and one of its members keeps running; " +
			"for other exceptions, see docs/internals/histories.md#merging-two-histories")
	}
	for _, s := range p.Survivors {
		fmt.Fprintf(&b, "\n  %s survives: log up to %d of term %d, %s committed", p.names.Describe(s.Peer), s.Last, s.Term, humanize.Count(s.Committed, "command"))
	}
	for _, m := range p.Missing {
		fmt.Fprintf(&b, "\n  %s is missing: %s", p.names.Describe(m.Peer), m.Why)
		if !m.Seen.IsZero() {
			fmt.Fprintf(&b, ", last seen %s ago", humanize.Duration(time.Since(m.Seen)))
		}
	}
	return b.String()
}

// RecoveryPlan queries the log positions of all reachable members and returns what [Group.Recover] would do. It takes
// at most two seconds and changes nothing. [Plan.String] also says what happens if the missing voters return.
func (g *handle) RecoveryPlan(ctx context.Context) (Plan, error) {
	const op = "groups: plan recovery"
	if err := g.checkUsable(ctx); err != nil {
		return Plan{}, fmt.Errorf("%s: %w", op, err)
	}
	p, err := g.request(ctx, &core.Request{Kind: core.RequestPlan})
	if err != nil {
		return Plan{}, fmt.Errorf("%s: %w", op, err)
	}
	return newPlan(g.host, p), nil
}

// describePlan implements host.GroupConfig.DescribePlan.
func describePlan(g *host.Group, p *core.Plan) string { return newPlan(g, p).String() }

func newPlan(g *host.Group, p *core.Plan) Plan {
	out := Plan{
		names:  g.Names(),
		Needed: p.Needed, History: host.HistoryName(p.HistoryID), Missing: missing(g, p.Missing), Founder: p.Forker, Lossless: p.Lossless,
		plan: p,
	}
	for _, s := range p.Survivors {
		out.Survivors = append(out.Survivors, survivor(s))
	}
	return out
}

// Recover makes the survivors of the plan continue without the missing voters. It is the last resort after quorum loss,
// because commands that only the missing voters have are lost. An operator can run "mosaik recover" instead.
//
// If the missing voters return, the two histories merge, and the recovered history wins. By default, the commands that only
// those voters have are then saved and reported, and a collection applies those that change no newer data. If the old log is
// compacted, the histories are in conflict; see [Group.Merge]. To avoid all that, start the old hosts with empty directories.
//
// The old history wins instead if it had a quorum at the time of the recovery and one of its members has run since. For
// other exceptions, see docs/internals/histories.md#merging-two-histories.
//
// Recover fails if the group has a quorum, if the survivors have changed since the plan was made, or if a survivor
// still sees a leader. A leader that has lost its quorum remains the leader for up to one election timeout.
//
// Recover returns once [Plan.Founder] has been instructed to continue; use [When.Online] to wait for the recovery to
// finish. After an error nothing has changed, except that the recovery may still happen if the error came from ctx.
func (g *handle) Recover(ctx context.Context, p Plan) error {
	const op = "groups: recover"
	if err := g.checkUsable(ctx); err != nil {
		return fmt.Errorf("%s: %w", op, err)
	}
	if p.plan == nil {
		return fmt.Errorf("%s: the plan was not returned by RecoveryPlan", op)
	}
	if _, err := g.request(ctx, &core.Request{Kind: core.RequestRecover, Plan: p.plan}); err != nil {
		return fmt.Errorf("%s: %w", op, err)
	}
	return nil
}

// request passes an administrative request to the engine. A blocked member may still act on it when it continues.
func (g *handle) request(ctx context.Context, q *core.Request) (*core.Plan, error) {
	plan, err := g.host.Request(ctx, g.done, q)
	if _, inFlight := errors.AsType[*host.NoResponseError](err); inFlight && errors.Is(err, ErrStuck) {
		return nil, fmt.Errorf("%w: %w", ErrOutcomeUnknown, err)
	}
	return plan, err
}

func survivor(s core.Survivor) Survivor {
	return Survivor{Peer: s.Peer, Voter: s.Voter, Term: s.Term, Last: s.Last, Committed: Index(s.Commands)}
}

func missing(g *host.Group, all []core.Missing) []Missing {
	var out []Missing
	rejected := make(map[PeerID]string)
	for _, r := range g.Rejections() {
		rejected[r.Peer] = r.String()
	}
	for _, m := range all {
		if reason, ok := rejected[m.Peer]; ok && !m.Dead {
			m.Reason = reason
		}
		out = append(out, Missing{Peer: m.Peer, Why: m.Reason, Dead: m.Dead, Seen: g.Time(m.LastContact)})
	}
	return out
}
