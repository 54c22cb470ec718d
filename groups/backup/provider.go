package backup

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups/internal/capture"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/status"
)

// provider is a node that provides the states of its groups.
type provider struct {
	client   *capture.Client // nil if the node did not accept a session
	err      error           // why client is nil; the node's groups then fail unless another node has them
	reported []status.Group  // from the node's status before the backup
}

// openProviders connects to the nodes, and returns a note for each node that does not respond.
func openProviders(ctx context.Context, net *mosaik.Network, o *options) (providers []*provider, notes []string, err error) {
	n := node.Of(net)
	var others []node.LocalNode
	if o.fromHost {
		if others, err = n.LocalNodes(ctx, net.StatusOf); err != nil {
			return nil, nil, err
		}
	}
	if server, ok := n.BackupServer(); ok {
		providers = append(providers, &provider{client: capture.Pipe(server.ServeBackup), reported: net.Status().Groups})
	}
	for _, other := range others {
		if other.Err != nil {
			notes = append(notes, other.Err.Error())
			continue
		}
		switch conn, err := n.OpenBackupSession(ctx, other.ID); {
		case err != nil && len(other.Groups) == 0: // a node accepts the session if it has stored groups
		case err != nil:
			providers = append(providers, &provider{err: fmt.Errorf("node %s: %w", other.ID.Short(), err), reported: other.Groups})
		default:
			providers = append(providers, &provider{client: capture.NewClient(conn), reported: other.Groups})
		}
	}
	return providers, notes, nil
}

// list returns the node's groups. If the node cannot list them, it returns the groups that the node reported before the backup.
func (p *provider) list(ctx context.Context) (_ capture.Listing, err error) {
	if p.client != nil {
		var l capture.Listing
		if err = p.client.Call(ctx, capture.Request{Op: capture.OpList}, &l); err == nil {
			return l, nil
		}
	}
	var reported capture.Listing
	for _, g := range p.reported {
		reported.Joined = append(reported.Joined, capture.Group{ID: g.ID, Name: g.Name, Online: g.Online})
	}
	return reported, err
}

// step sends capture.OpPrepare, OpHold or OpRelease.
func (p *provider) step(ctx context.Context, req capture.Request) []capture.Result {
	if p.client != nil {
		return p.client.Results(ctx, req)
	}
	results := capture.Failed(len(req.Groups), p.err)
	for i := range results {
		results[i].Permanent = true
	}
	return results
}

// saved returns the state that the last steps have saved. They must have succeeded for the group.
func (p *provider) saved(group id.ID) *savedState { return &savedState{client: p.client, group: group} }

// record ignores errors, because the backup is complete.
func (p *provider) record(ctx context.Context, groups []id.ID, at time.Time) {
	if p.client != nil {
		_ = p.client.Copy(ctx, capture.Request{Op: capture.OpRecord, Groups: groups, Time: at}, io.Discard)
	}
}

func (p *provider) close() {
	if p.client != nil {
		p.client.Close()
	}
}
