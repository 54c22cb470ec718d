package backup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups/internal/capture"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/status"
)

// provider is a node that provides the states of its groups.
type provider interface {
	// list returns the node's groups. With an error, it returns the groups that the node reported before the backup.
	list(ctx context.Context) (capture.Listing, error)
	// step sends capture.OpPrepare, OpHold or OpRelease.
	step(ctx context.Context, req capture.Request) []capture.Result
	// saved returns the state that the last steps have saved.
	saved(group id.ID) savedState
	record(ctx context.Context, groups []id.ID, at time.Time)
	Close()
}

// openProviders connects to the nodes, and returns a note for each node that does not respond.
func openProviders(ctx context.Context, net *mosaik.Network, o *options) (providers []provider, notes []string, err error) {
	n := node.Of(net)
	var others []node.LocalNode
	if o.fromHost {
		if others, err = n.LocalNodes(ctx, net.StatusOf); err != nil {
			return nil, nil, err
		}
	}
	if server, ok := n.BackupServer(); ok {
		providers = append(providers, &session{capture.Pipe(server.ServeBackup), net.Status().Groups})
	}
	for _, other := range others {
		if other.Err != nil {
			notes = append(notes, other.Err.Error())
			continue
		}
		switch conn, err := n.OpenBackupSession(ctx, other.ID); {
		case err != nil && len(other.Groups) == 0: // a node accepts the session if it has stored groups
		case errors.Is(err, node.ErrNoBackupSessions):
			providers = append(providers, &outdatedNode{n, other})
		case err != nil:
			providers = append(providers, &unusableNode{outdatedNode{n, other}, fmt.Errorf("node %s: %w", other.ID.Short(), err)})
		default:
			providers = append(providers, &session{capture.NewClient(conn), other.Groups})
		}
	}
	return providers, notes, nil
}

// session is a provider that runs this release or a later one.
type session struct {
	*capture.Client
	reported []status.Group // from the node's status before the backup
}

func (s *session) list(ctx context.Context) (l capture.Listing, err error) {
	err = s.Call(ctx, capture.Request{Op: capture.OpList}, &l)
	if err != nil {
		return listingOf(s.reported), err
	}
	return l, nil
}

func (s *session) step(ctx context.Context, req capture.Request) []capture.Result {
	return s.Results(ctx, req)
}

func (s *session) saved(group id.ID) savedState { return &markedState{client: s.Client, group: group} }

// record ignores errors, because the backup is complete.
func (s *session) record(ctx context.Context, groups []id.ID, at time.Time) {
	_ = s.Copy(ctx, capture.Request{Op: capture.OpRecord, Groups: groups, Time: at}, new(counter))
}

// outdatedNode is a provider of an earlier release, which saves each group when it is copied.
type outdatedNode struct {
	self *node.Node
	node.LocalNode
}

func (n *outdatedNode) list(context.Context) (capture.Listing, error) {
	return listingOf(n.Groups), nil
}

func listingOf(joined []status.Group) (l capture.Listing) {
	for _, g := range joined {
		l.Joined = append(l.Joined, capture.Group{ID: g.ID, Name: g.Name, Online: g.Online})
	}
	return l
}

func (n *outdatedNode) step(_ context.Context, req capture.Request) []capture.Result {
	results := make([]capture.Result, len(req.Groups))
	for i := range results {
		results[i].Outdated = []string{n.self.Names.Describe(n.ID)}
	}
	return results
}

func (n *outdatedNode) saved(group id.ID) savedState             { return &outdatedState{node: n, group: group} }
func (*outdatedNode) record(context.Context, []id.ID, time.Time) {}
func (*outdatedNode) Close()                                     {}

// unusableNode is a node that reported its groups but did not accept a session. Its groups fail unless another node has
// them.
type unusableNode struct {
	outdatedNode
	err error
}

func (n *unusableNode) step(_ context.Context, req capture.Request) []capture.Result {
	results := capture.Failed(len(req.Groups), n.err)
	for i := range results {
		results[i].Permanent = true
	}
	return results
}
