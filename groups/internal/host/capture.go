package host

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/capture"
	"github.com/mosaik-go/mosaik/groups/internal/parts"
	"github.com/mosaik-go/mosaik/groups/internal/transfer"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/policy/timeouts"
)

const (
	captureIdleTimeout = 12 * time.Hour   // a backup may copy the groups of another node in the meantime
	prepareTimeout     = 30 * time.Second // for catching up
	leaderTimeout      = 2 * time.Second  // for a request that a leader can respond to immediately
)

// captureSession provides the states of this node's groups to one backup; see package capture.
type captureSession struct {
	svc     *Service
	leaders []*leaderSession // from the latest OpPrepare
	marks   map[id.ID]*mark
	buffers stateBuffers

	atCut       []*Group // the groups that were open at the point in time, until the next listing
	stopSpiller func()   // waits for the spiller; nil unless one is running
}

// leaderSession is a session with one peer about some of the groups of a request.
type leaderSession struct {
	peer      id.PeerID
	client    *capture.Client // nil until the first request
	groups    []id.ID
	positions []int // of groups in the request
}

// ServeBackup serves a session of package capture until the connection is closed. It implements node.BackupServer.
func (s *Service) ServeBackup(c node.Conn) {
	x := &captureSession{svc: s, marks: make(map[id.ID]*mark), buffers: newStateBuffers()}
	defer x.reset()
	capture.Serve(s.ctx, c, captureIdleTimeout, x.handle)
}

// reset ends the sessions with the leaders and discards the saved states.
func (x *captureSession) reset() {
	for _, l := range x.leaders {
		if l.client != nil {
			l.client.Close()
		}
	}
	for _, m := range x.marks {
		m.discard()
	}
	if x.stopSpiller != nil {
		x.stopSpiller()
	}
	x.leaders, x.stopSpiller = nil, nil
	clear(x.marks)
}

func (x *captureSession) handle(ctx context.Context, req *capture.Request, w io.Writer) (any, error) {
	switch req.Op {
	case capture.OpList:
		return x.list()
	case capture.OpPrepare:
		return x.prepare(ctx, req), nil
	case capture.OpHold:
		return x.hold(ctx, req), nil
	case capture.OpRelease:
		return x.release(ctx, req), nil
	case capture.OpRecord:
		x.record(ctx, req)
		return nil, nil
	}
	if len(req.Groups) != 1 || x.marks[req.Groups[0]] == nil {
		return nil, errors.New("the state of the group was not saved")
	}
	m := x.marks[req.Groups[0]]
	if r := m.await(ctx); r.Problem != "" {
		return nil, errors.New(r.Problem)
	}
	if req.Op == capture.OpDiscard {
		m.discard()
		delete(x.marks, req.Groups[0])
		return nil, nil
	}
	return x.readSaved(ctx, m, req, w)
}

// readSaved handles a request that reads the state of a completed mark.
func (x *captureSession) readSaved(ctx context.Context, m *mark, req *capture.Request, w io.Writer) (_ any, err error) {
	switch {
	case req.Op == capture.OpDescribe:
		d := &capture.Description{Header: *m.header}
		d.Parts, err = m.partRefs(ctx)
		d.Header.Parts = len(d.Parts)
		return d, err
	case req.Op == capture.OpPart && m.parts != nil:
		err = m.copyPart(ctx, w, req.Key)
		if errors.Is(err, parts.ErrDamaged) {
			err = fmt.Errorf("%w: %w", capture.ErrDamaged, err)
		}
		return nil, err
	case req.Op == capture.OpState:
		return nil, m.copyState(ctx, w, x.buffers)
	}
	return nil, fmt.Errorf("unknown operation %.20q", req.Op)
}

// list lists the groups. The listing that follows a cut also has the groups that were open at the cut and have closed since. The
// backup thus notices a short-lived group that it has missed, and does not report a saved group as omitted.
func (x *captureSession) list() (*capture.Listing, error) {
	starting := x.svc.starting() // read first, so that a group that opens during the listing counts as starting or running
	running := append(x.svc.allGroups(), x.atCut...)
	x.atCut = nil
	stored, err := x.svc.listStored(running, starting, false)
	if err != nil {
		return nil, err
	}
	// The nodes open and remove a run-time collection at slightly different times. The backup lacks nothing in between.
	isUnused := x.svc.node.UnusedCollections()
	l := &capture.Listing{Stored: slices.DeleteFunc(stored, func(g capture.StoredGroup) bool {
		return !g.Restored && isUnused(g.ID, x.svc.node.ID())
	})}
	known := make(map[id.ID]bool)
	for _, g := range running {
		if !known[g.ID()] {
			known[g.ID()] = true
			l.Joined = append(l.Joined, capture.Group{ID: g.ID(), Name: g.Name(), Online: g.State().Online})
		}
	}
	for peer := range x.svc.node.Disc.Catalog().Peers() {
		for _, group := range peer.Groups() {
			if !known[group] && !isUnused(group, peer.ID()) {
				known[group] = true
				l.Elsewhere = append(l.Elsewhere, capture.Group{ID: group, Name: peer.NameOf(group)})
			}
		}
	}
	return l, nil
}

func (x *captureSession) prepare(ctx context.Context, req *capture.Request) []capture.Result {
	x.reset()
	results, leaders := make([]capture.Result, len(req.Groups)), make([]id.PeerID, len(req.Groups))
	var wg sync.WaitGroup
	for i, group := range req.Groups {
		wg.Go(func() { leaders[i], results[i] = x.catchUp(ctx, group) })
	}
	wg.Wait()
	for i, peer := range leaders {
		if results[i].Problem == "" {
			x.addLeader(peer, req.Groups[i], i)
		}
	}
	x.askLeaders(ctx, req, leaderTimeout, results)
	return results
}

// catchUp waits until the local member has applied all acknowledged commands, and returns the leader.
func (x *captureSession) catchUp(ctx context.Context, group id.ID) (leader id.PeerID, r capture.Result) {
	g, err := x.svc.groupByID(group)
	if err != nil {
		return leader, resultOf(err)
	}
	if !g.cfg.Engine.Snapshots {
		return leader, capture.Result{Problem: transfer.ErrNotSnapshotter.Error(), Permanent: true}
	}
	err = awaitCaughtUp(ctx, g)
	s := g.State()
	switch {
	case err != nil && x.svc.isBeingClosed(g): // the next attempt does not list the group, or finds a new one with its ID
		return leader, resultOf(err)
	case err != nil && s.recoverablyOffline():
		problem := "the group is offline: " + g.OfflineReason(s)
		if g.cfg.Storage.Durable() {
			problem += "; to save this member's copy without a quorum, stop the node and run " + g.cfg.Engine.Target.Command("store backup DIR GROUP copy.backup")
		}
		return leader, capture.Result{Problem: problem, Permanent: true}
	case err != nil:
		return leader, capture.Result{Problem: err.Error(), Permanent: true}
	case s.Leader.IsZero():
		return leader, resultOf(errLeaderChanged)
	}
	return s.Leader, r
}

// awaitCaughtUp performs a strong read. It times out after prepareTimeout, unless entries are still arriving.
func awaitCaughtUp(ctx context.Context, g *Group) error {
	for {
		attempt, cancel := context.WithTimeout(ctx, prepareTimeout)
		_, err := g.AwaitRead(attempt, NewRead())
		cancel()
		if !errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil || !g.State().Transferring() {
			return err
		}
	}
}

func (x *captureSession) addLeader(peer id.PeerID, group id.ID, position int) {
	i := slices.IndexFunc(x.leaders, func(l *leaderSession) bool { return l.peer == peer })
	if i < 0 {
		i, x.leaders = len(x.leaders), append(x.leaders, &leaderSession{peer: peer})
	}
	l := x.leaders[i]
	l.groups, l.positions = append(l.groups, group), append(l.positions, position)
}

// latency returns the highest latency of the links to the leaders.
func (x *captureSession) latency() (highest time.Duration) {
	for _, l := range x.leaders {
		highest = max(highest, x.svc.latency(l.peer))
	}
	return highest
}

// askLeaders sends a request to all leaders in parallel, each with its own groups. It stores each result in out,
// at the position of its group in the request. Round trips are added to the timeout.
func (x *captureSession) askLeaders(ctx context.Context, req *capture.Request, timeout time.Duration, out []capture.Result) {
	ctx, cancel := context.WithTimeoutCause(ctx, timeout+timeouts.GroupChange.For(x.latency()), errors.New("the leader does not respond"))
	defer cancel()
	results := make([][]capture.Result, len(x.leaders))
	var wg sync.WaitGroup
	for i, l := range x.leaders {
		wg.Go(func() {
			if err := l.connect(ctx, x.svc); err != nil {
				results[i] = capture.Failed(len(l.groups), err)
				return
			}
			results[i] = l.client.Results(ctx, capture.Request{Op: req.Op, Groups: l.groups, Limit: req.Limit, Time: req.Time})
		})
	}
	wg.Wait()
	for i, l := range x.leaders {
		for k, position := range l.positions {
			if position < len(req.Groups) {
				out[position] = results[i][k]
			}
		}
	}
}

func (l *leaderSession) connect(ctx context.Context, s *Service) error {
	switch {
	case l.client != nil:
	case l.peer == s.node.ID():
		l.client = capture.Pipe(func(c node.Conn) { s.serveHolds(l.peer, c) })
	default:
		stream, err := s.node.Host.Open(ctx, l.peer, capture.HoldProtocol)
		if err != nil {
			return err
		}
		l.client = capture.NewClient(stream)
	}
	return nil
}

// hold holds the leaders, and marks the ends of their logs on the local members.
func (x *captureSession) hold(ctx context.Context, req *capture.Request) []capture.Result {
	results := make([]capture.Result, len(req.Groups))
	req.Limit += timeouts.BackupHold.For(x.latency())
	x.askLeaders(ctx, req, req.Limit+leaderTimeout, results)
	for i, group := range req.Groups {
		g, err := x.svc.groupByID(group)
		switch r := &results[i]; {
		case err != nil:
			*r = resultOf(err)
		case r.Problem != "":
		case r.History == "", !g.cfg.Engine.Snapshots, x.marks[group] != nil:
			r.Problem = "the group was not prepared"
		default:
			x.marks[group] = placeMark(g, r.History, r.Index)
		}
	}
	return results
}

// release ends the holds, and waits for the marks unless the backup must be retried anyway.
func (x *captureSession) release(ctx context.Context, req *capture.Request) []capture.Result {
	results := make([]capture.Result, len(req.Groups))
	open := x.svc.allGroups() // before the holds end, because a run-time collection can be deleted afterwards
	x.askLeaders(ctx, req, confirmTimeout+leaderTimeout, results)
	if hasProblem(results) {
		return results
	}
	catchUp, cancel := context.WithTimeout(ctx, prepareTimeout)
	defer cancel()
	for i, group := range req.Groups {
		results[i].Problem = "the group was not held"
		if m := x.marks[group]; m != nil {
			results[i] = m.await(catchUp)
		}
	}
	if !hasProblem(results) {
		x.atCut = open
		x.startSpiller(ctx)
	}
	return results
}

func hasProblem(results []capture.Result) bool {
	return slices.ContainsFunc(results, func(r capture.Result) bool { return r.Problem != "" })
}

// startSpiller starts a spiller for the marks on a node with a memory limit.
func (x *captureSession) startSpiller(ctx context.Context) {
	if x.svc.node.Memory == nil || x.stopSpiller != nil {
		return
	}
	s := &spiller{svc: x.svc}
	for _, m := range x.marks {
		s.marks = append(s.marks, &spillCandidate{mark: m})
	}
	ctx, cancel := context.WithCancel(ctx)
	done := chans.Go(func() { s.run(ctx) })
	x.stopSpiller = func() {
		cancel()
		<-done
	}
}

// record records the time of a backup on this node and on the reachable voters, so that it outlives this node.
func (x *captureSession) record(ctx context.Context, req *capture.Request) {
	x.reset()
	for i, group := range req.Groups {
		g, err := x.svc.groupByID(group)
		if err != nil {
			continue
		}
		g.RecordBackup(req.Time)
		for _, m := range g.State().Members {
			if m.Voter && m.Reachable && m.Peer != x.svc.node.ID() {
				x.addLeader(m.Peer, group, i)
			}
		}
	}
	x.askLeaders(ctx, req, leaderTimeout, make([]capture.Result, len(req.Groups))) // best effort
}
