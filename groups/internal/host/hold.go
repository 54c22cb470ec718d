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
	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/policy/timeouts"
)

const (
	holdIdleTimeout = 2 * time.Minute  // between two requests to a leader
	confirmTimeout  = 15 * time.Second // for applying the held commands and confirming the leader
)

var errLeaderChanged = errors.New("the leader has changed")

// holdSession is the leader's side of a session of capture.HoldProtocol.
type holdSession struct {
	svc  *Service
	peer id.PeerID
	held map[*Group]core.LogEnd
}

// acceptHolds serves a stream of capture.HoldProtocol if the peer is bonded in any group.
func (s *Service) acceptHolds(stream transport.Stream) {
	if !slices.ContainsFunc(s.allGroups(), func(g *Group) bool { return g.State().bonded(stream.Peer()) }) {
		stream.Abort(link.CodeGroupNotAllowed)
		return
	}
	s.serveHolds(stream.Peer(), stream)
}

// serveHolds serves a session. When it ends, the remaining holds expire by themselves.
func (s *Service) serveHolds(peer id.PeerID, c node.Conn) {
	h := &holdSession{svc: s, peer: peer, held: make(map[*Group]core.LogEnd)}
	capture.Serve(s.ctx, c, holdIdleTimeout, h.handle)
}

func (h *holdSession) handle(ctx context.Context, req *capture.Request, _ io.Writer) (any, error) {
	if !slices.Contains([]capture.Op{capture.OpPrepare, capture.OpHold, capture.OpRelease, capture.OpRecord}, req.Op) {
		return nil, fmt.Errorf("unknown operation %.20q", req.Op)
	}
	results := make([]capture.Result, len(req.Groups))
	groups, ends := make([]*Group, len(results)), make([]core.LogEnd, len(results))
	var wg sync.WaitGroup
	for i, group := range req.Groups {
		g, err := h.svc.groupByID(group)
		if err != nil || h.peer != h.svc.node.ID() && !g.State().bonded(h.peer) {
			results[i].Problem = "the leader has no bond to this member"
			continue
		}
		groups[i], ends[i] = g, h.held[g]
		switch req.Op {
		case capture.OpRecord:
			g.RecordBackup(req.Time)
		case capture.OpHold:
			wg.Go(func() {
				end, err := requestHold(ctx, g, min(req.Limit, capture.MaxHold+timeouts.BackupHold.For(h.svc.latency(h.peer))))
				ends[i], results[i] = end, resultOf(err)
				results[i].History, results[i].Index = HistoryName(end.History), end.Index
			})
		case capture.OpRelease:
			wg.Go(func() { results[i] = releaseHold(ctx, g, ends[i]) })
		}
	}
	wg.Wait()
	clear(h.held)
	for i, g := range groups {
		if g != nil && req.Op == capture.OpHold {
			h.held[g] = ends[i]
		}
	}
	return results, nil
}

func resultOf(err error) capture.Result {
	if err != nil {
		return capture.Result{Problem: err.Error()}
	}
	return capture.Result{}
}

// requestHold starts a hold, or ends it if limit is zero, and returns the end of the leader's log.
func requestHold(ctx context.Context, g *Group, limit time.Duration) (core.LogEnd, error) {
	response := make(chan core.Response, 1)
	if err := g.enqueueRequest(&core.Request{Kind: core.RequestHold, Hold: limit, Host: response}); err != nil {
		return core.LogEnd{}, err
	}
	select {
	case r := <-response:
		if r.Failure != "" {
			return core.LogEnd{}, errors.New(r.Failure)
		}
		return r.End, nil
	case <-g.done:
		return core.LogEnd{}, g.Err()
	case <-ctx.Done():
		return core.LogEnd{}, context.Cause(ctx)
	}
}

// releaseHold ends a hold. It succeeds if this member was the leader and its log ended at held during the whole hold,
// and if those commands are committed.
func releaseHold(ctx context.Context, g *Group, held core.LogEnd) capture.Result {
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	end, err := requestHold(ctx, g, 0)
	switch {
	case err != nil:
		return resultOf(err)
	case end.History != held.History || end.Term != held.Term:
		return resultOf(errLeaderChanged)
	case end.Index != held.Index:
		return capture.Result{Problem: "the hold expired before all leaders had responded", Expired: true}
	}
	// A deposed leader may not know about its successor yet. A strong read in the same term rules that out.
	if _, err := g.AwaitRead(ctx, NewRead()); err != nil {
		return resultOf(err)
	}
	if err := g.Progress.WaitApplied(ctx, nil, held.Index); err != nil {
		return resultOf(err)
	}
	if s := g.State(); s.HistoryID != held.History || s.Term != held.Term || s.Role != core.RoleLeader {
		return resultOf(errLeaderChanged)
	}
	return capture.Result{}
}
