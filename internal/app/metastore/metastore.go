// Package metastore keeps the state that the "mosaik node" processes of a network share: the definitions of run-time
// collections, and the revoked access tokens.
//
// The state is a replicated map. It does not exist until its first use, so a network that uses neither feature has no
// additional group. A [Store] opens the map when it needs to write, when a peer advertises the map, or when the node's
// log store has it. A [Keeper] replicates the collections that the map defines.
//
// docs/decisions/0020-runtime-collections.md explains the life cycle of a collection.
package metastore

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/app/roundtrip"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/bridge"
	"github.com/mosaik-go/mosaik/internal/bridge/collectionadmin"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/node/service"
	"github.com/mosaik-go/mosaik/internal/policy/timeouts"
	"github.com/mosaik-go/mosaik/status"
)

// MapName is the name of the replicated map. The HTTP API does not expose it.
const MapName = collectionadmin.MetastoreName

// NodeTag marks the peer entries of storage nodes, which replicate collections without knowing their types.
const NodeTag = "mosaik-node"

const (
	// discoveryTimeout is how long after its start a node assumes that it may not know its peers yet.
	discoveryTimeout = 3 * time.Second
	// syncTimeout limits one attempt to catch up with the map.
	syncTimeout = time.Second
	// readTimeout limits a linearizable read, so that the client of a partitioned server can fail over. It allows for a
	// leader election.
	readTimeout = 4 * time.Second
	// abandonAfter is how long the map stays open while no node has bootstrapped it and no call waits for it.
	abandonAfter = 30 * time.Second
	// fastBootstrapDelay replaces the default where a bootstrap cannot create a second history.
	fastBootstrapDelay = 100 * time.Millisecond
)

// Options configures a [Store].
type Options struct {
	// Access holds the secret and the ticket validators of the map and of all run-time collections.
	Access []collections.Option
	// Voter is set on storage nodes. Other nodes open the map as observers.
	Voter bool
	// Members is the expected number of storage nodes, or zero if it is unknown.
	Members int
}

type recordMap = collections.Map[string, record]

// Store is a node's access to the shared state. It is safe for concurrent use, and closes with the node.
type Store struct {
	net     *mosaik.Network
	opts    Options
	log     *slog.Logger
	group   id.ID
	started time.Time
	cancel  context.CancelFunc
	tasks   service.TaskGroup

	statuses sharedStatus

	demand  chan struct{} // signals that a call needs the map; capacity 1
	waiting atomic.Int64  // the number of calls that wait for the map
	view    atomic.Pointer[view]
	ticket  atomic.Pointer[ticketPeriod] // see Store.Admitted
	access  atomic.Pointer[ticketPeriod] // see Store.MapAccessible
	// bootstrapping is set while this node takes part in the bootstrap of the map, which does not affect its readiness.
	bootstrapping atomic.Bool
	wasReady      atomic.Bool // the node has reported that it is ready

	revocationsRequired atomic.Bool // see Store.RequireRevocations

	required    atomic.Bool // see Store.RequireMap
	quorumSeen  atomic.Bool // this node has seen a quorum of the storage nodes that it expects
	historySeen atomic.Bool // the log store or a peer has shown that the network is not new; never cleared
}

// view is an immutable description of the local replica of the map. It is replaced after every change.
type view struct {
	records *recordMap // nil while the map is not open
	// isNew is set until a replica that was not stored has caught up for the first time. Reading it would wait for that.
	isNew bool
	// synced is set once the replica has caught up. A replica below version has since been reset, and is replaying.
	synced  bool
	version collections.Version
	open    openKeys // valid if synced is set
	// absent is set if no known node has bootstrapped or stored the map. checked lists the peers that advertised it then.
	absent  bool
	checked []id.PeerID
	changed chan struct{} // closed when the view is replaced
}

// current reports whether the replica reflects all changes up to its last contact with a quorum.
func (v *view) current() bool { return v.synced && v.records.Version() >= v.version }

// Open returns the store of a node for the given access options. If the node already has that store, Open returns it and
// ignores the other options.
func Open(net *mosaik.Network, opts Options) (*Store, error) {
	access, err := bridge.Collections.Access("map", MapName, opts.Access)
	if err != nil {
		return nil, err
	}
	all, err := node.Of(net).LoadStoredGroups()
	if err != nil {
		return nil, err
	}
	group := access.Group
	stored := slices.Contains(all, group)
	return node.Attach(node.Of(net), "metastore "+group.String(), func(n *node.Node) (*Store, error) {
		ctx, cancel := context.WithCancel(context.Background())
		s := &Store{net: net, opts: opts, log: n.Logger, group: group, started: time.Now(), cancel: cancel, demand: make(chan struct{}, 1)}
		s.view.Store(&view{absent: !stored, changed: make(chan struct{})})
		s.ticket.Store(newTicketPeriod())
		s.access.Store(newTicketPeriod())
		s.quorumSeen.Store(opts.Members <= 1)
		s.historySeen.Store(len(all) > 0)
		if stored {
			s.RequireMap()
		}
		if stored && opts.Voter {
			n.OpeningStored.Store(true) // cleared by the Keeper
		}
		s.tasks.Go(func() { s.run(ctx, stored) })
		s.tasks.Go(func() { s.watchForQuorum(ctx) })
		if len(access.Validators) > 0 {
			s.tasks.Go(func() { s.watchTicket(ctx, access.Validators) })
		}
		return s, nil
	})
}

// Close implements node.Service. The node closes the map together with its other groups.
func (s *Store) Close(context.Context) error {
	s.Kill()
	return nil
}

// Kill implements node.Service.
func (s *Store) Kill() {
	s.tasks.Close()
	s.cancel()
	s.tasks.Wait()
}

// Changed returns a channel that is closed after the next change of the shared state.
func (s *Store) Changed() <-chan struct{} { return s.view.Load().changed }

// publish replaces the view. Only the goroutine of run calls it.
func (s *Store) publish(v view) {
	v.changed = make(chan struct{})
	close(s.view.Swap(&v).changed)
}

// run opens the map whenever it is needed and follows its changes, until ctx is done.
func (s *Store) run(ctx context.Context, stored bool) {
	var ignored []id.PeerID
	for stored || s.awaitNeed(ctx, ignored) {
		s.bootstrapping.Store(!stored)
		s.publish(view{})
		s.bootstrapping.Store(!stored && s.opts.Voter && !s.bootstrapped(ctx))
		if s.opts.Voter && !s.bootstrapping.Load() {
			s.historySeen.Store(true)
		}
		records, err := collections.NewMap[string, record](s.net, MapName, append(s.mapOptions(), collections.ShareValues())...)
		if err == nil {
			err = s.follow(ctx, records, stored)
		}
		if ctx.Err() != nil || errors.Is(err, node.ErrClosed) || errors.Is(err, groups.ErrClosed) {
			return
		}
		if err != nil {
			s.log.Error("cannot use the definitions of run-time collections and the revoked tokens", "err", err)
			if records != nil || !backoff.Sleep(ctx, abandonAfter) { // a Keeper reports the failure of an open map
				return
			}
			continue
		}
		ignored = s.view.Load().checked
		s.publish(view{absent: true, checked: ignored})
		_ = records.Close()             // it has no state
		ignored = slices.Clone(ignored) // awaitNeed modifies it
	}
}

func (s *Store) mapOptions() []collections.Option {
	opts := slices.Clone(s.opts.Access)
	switch {
	case !s.opts.Voter:
		return append(opts, collections.Observer())
	case s.opts.Members > 1:
		return append(opts, collections.ExpectMembers(s.opts.Members), fastBootstrap())
	case s.opts.Members == 1:
		return append(opts, collections.ExpectMembers(1))
	default:
		return opts
	}
}

func fastBootstrap() collections.Option {
	return collections.WithGroup(groups.WithConsensus(groups.Consensus{BootstrapDelay: fastBootstrapDelay}))
}

// awaitNeed waits until a call needs the map or a peer advertises it. It returns false if ctx is done first. The peers
// in ignored had the map open without a history. They count again once they have closed it or have a history.
func (s *Store) awaitNeed(ctx context.Context, ignored []id.PeerID) bool {
	changed, stop := s.net.Discovery().Watch()
	defer stop()
	for warned := s.opts.Voter; s.waiting.Load() == 0; {
		peers := s.advertisers(s.group)
		ignored = slices.DeleteFunc(ignored, func(p id.PeerID) bool { return !slices.Contains(peers, p) })
		var recheck <-chan time.Time
		if len(ignored) > 0 {
			recheck = time.After(syncTimeout)
		}
		if len(peers) > len(ignored) {
			break
		}
		warned = warned || s.warnOfOtherAccess()
		select {
		case <-changed:
		case <-s.demand:
		case <-recheck:
			if s.bootstrapped(ctx) {
				ignored = nil
			}
		case <-ctx.Done():
			return false
		}
	}
	return ctx.Err() == nil
}

// follow publishes a view after each change of the map. It returns nil if the map should be closed, because no node has
// bootstrapped it. A stored map is never absent, and stays open.
func (s *Store) follow(ctx context.Context, records *recordMap, stored bool) error {
	isNew := !stored
	s.publish(view{records: records, isNew: isNew})
	for lastUse := time.Now(); ; {
		syncCtx, cancel := roundtrip.WithTimeout(ctx, s.net, syncTimeout+diskAllowance(records, timeouts.ReadDefinitions))
		err := records.Strong(syncCtx)
		if err == nil {
			isNew, err = false, s.followChanges(ctx, records)
		} else if failed := records.Status().Group.Failed; failed != nil || errors.Is(err, groups.ErrClosed) {
			err = errors.Join(failed, err)
		} else {
			<-syncCtx.Done()
			err = ctx.Err()
		}
		cancel()
		if err != nil {
			return err
		}
		checked := s.advertisers(s.group)
		absent := !stored && records.Status().Group.History == "" && !s.bootstrapped(ctx)
		if !absent {
			s.historySeen.Store(true)
			s.RequireMap() // it still exists when the peers that have it stop
		}
		s.publish(view{records: records, isNew: isNew, absent: absent, checked: checked})
		if s.waiting.Load() > 0 {
			lastUse = time.Now()
		} else if time.Since(lastUse) > abandonAfter {
			return nil
		}
	}
}

// followChanges publishes a view after each change of a replica that has caught up. It returns nil if the replica was
// reset.
func (s *Store) followChanges(ctx context.Context, records *recordMap) error {
	version, from := records.Version(), records.Resume()
	open := scanOpenKeys(records)
	s.quorumSeen.Store(true)
	s.publish(view{records: records, synced: true, version: version, open: open})
	s.bootstrapping.Store(false)
	for change := range records.Watch(ctx, from) {
		now := records.Version()
		if now < version {
			return nil
		}
		version, open = now, open.after(records, &change)
		s.publish(view{records: records, synced: true, version: version, open: open})
	}
	if err := errors.Join(ctx.Err(), records.Status().Group.Failed); err != nil {
		return err
	}
	return groups.ErrClosed
}

// bootstrapped reports whether the map may be known to this node or to a peer that advertises it.
func (s *Store) bootstrapped(ctx context.Context) bool {
	return s.knownTo(ctx, append(s.advertisers(s.group), s.net.ID()))
}

// knownTo reports whether one of the nodes knows of a history or a backup of the map, or does not respond.
func (s *Store) knownTo(ctx context.Context, peers []id.PeerID) bool {
	statuses := s.statusOf(ctx, peers)
	return len(statuses) < len(peers) || slices.ContainsFunc(statuses, func(n status.Node) bool {
		g, stored := groupIn(&n, s.group), slices.Contains(n.NoteCodes, status.CodeDefinitionsOffline)
		return stored || g != nil && (g.History != "" || g.Code == status.CodeHistoryUnreachable)
	})
}

// ErrUnavailable reports that the shared state cannot be read or changed at the moment.
var ErrUnavailable = errors.New("the shared state of the storage nodes is unavailable")

// unavailable returns an error that wraps ErrUnavailable and explains why the map is offline.
func (s *Store) unavailable() error {
	if v := s.view.Load(); v.records != nil {
		if reason := v.records.Status().Reason; reason != "" {
			return fmt.Errorf("%w: %s: %s", ErrUnavailable, mapLabel, reason)
		}
	}
	if s.searching() {
		return fmt.Errorf("%w: %s", ErrUnavailable, searchingReason)
	}
	return ErrUnavailable
}

// await waits until ok accepts the view.
func (s *Store) await(ctx context.Context, ok func(*view) bool) (*view, error) {
	for {
		v := s.view.Load()
		if ok(v) {
			return v, nil
		}
		if !chans.Wait(ctx, v.changed) {
			return nil, s.unavailable()
		}
	}
}

// settled waits until the replica has caught up, or until it is known that the map does not exist.
func (s *Store) settled(ctx context.Context) (*view, error) {
	if v := s.view.Load(); v.current() {
		return v, nil
	}
	if err := s.awaitDiscovery(ctx); err != nil {
		return nil, err
	}
	return s.awaitKnown(ctx)
}

// awaitDiscovery waits until the replica has caught up or the search for peers has ended.
func (s *Store) awaitDiscovery(ctx context.Context) error {
	for remaining := s.remainingDiscovery(); remaining > 0; remaining = s.remainingDiscovery() {
		discoveryCtx, cancel := context.WithTimeout(ctx, remaining)
		_, err := s.await(discoveryCtx, (*view).current)
		cancel()
		if err == nil || ctx.Err() != nil {
			return err
		}
	}
	return nil
}

// remainingDiscovery returns how much longer the node may not know its peers. The result is negative afterwards.
func (s *Store) remainingDiscovery() time.Duration {
	return roundtrip.Remaining(s.net, s.started, discoveryTimeout)
}

// discovered reports whether the replica has caught up, or the search for peers has found none that has the map.
func (s *Store) discovered() bool {
	v := s.view.Load()
	return v.current() || v.absent && s.remainingDiscovery() < 0
}

// diskAllowance returns the time that a wait allows for the disks of the map, which may be nil.
func diskAllowance(records *recordMap, w timeouts.Wait) time.Duration {
	if records == nil {
		return 0
	}
	return w.ForDisk(0, bridge.Collections.Replica(records).SyncLatency())
}

// read returns the map for linearizable reads. The result is nil if the map does not exist.
func (s *Store) read(ctx context.Context) (*recordMap, error) {
	if err := s.awaitDiscovery(ctx); err != nil { // The timeout depends on the peers.
		return nil, err
	}
	allowance := roundtrip.Allowance(s.net)
	if !s.view.Load().synced {
		allowance *= roundtrip.SetupRequests
	}
	allowance += diskAllowance(s.view.Load().records, timeouts.ReadDefinitions)
	ctx, cancel := context.WithTimeout(ctx, max(s.remainingDiscovery(), 0)+readTimeout+allowance)
	defer cancel()
	v, err := s.settled(ctx)
	if err != nil || v.absent {
		return nil, err
	}
	if v.records.Strong(ctx) != nil {
		return nil, s.unavailable()
	}
	return v.records, nil
}

// write returns the map for writes and linearizable reads. It makes the storage nodes create the map if necessary.
func (s *Store) write(ctx context.Context) (*recordMap, error) {
	if !s.view.Load().current() {
		if err := s.awaitStorageNode(ctx); err != nil {
			return nil, err
		}
		s.waiting.Add(1)
		defer s.waiting.Add(-1)
		chans.Signal(s.demand)
		if _, err := s.await(ctx, (*view).current); err != nil {
			return nil, fmt.Errorf(`%w; a majority of the "mosaik node" processes must be running, with this release and the same collection secret`, err)
		}
		s.awaitPeers(ctx, 0, nil)
	}
	return s.read(ctx)
}
