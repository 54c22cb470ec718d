package collections

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections/internal/remote"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/groupaccess"
	"github.com/mosaik-go/mosaik/internal/metric"
	"github.com/mosaik-go/mosaik/internal/node"
)

// instance is the state that all handles of one collection share on a node. It outlives the state machine, which is
// replaced when the node installs a snapshot.
type instance struct {
	kind kind
	name string
	node *node.Node
	// access identifies the group and decides which clients are accepted.
	access groupaccess.Access
	// describe returns the name of a peer.
	describe func(id.PeerID) string
	// secret reports whether the collection was opened with a secret.
	secret bool
	// tickets reports whether the collection was opened with [RequireTicket].
	tickets bool
	// observer is set until a voting handle is opened. An observer has no vote and cannot bootstrap the collection.
	observer atomic.Bool

	// token is the highest fencing token that this node has seen in any history of the collection.
	token   atomic.Uint64
	metrics instanceMetrics
	usage   usage
	memory  memoryWatch
	keys    keyWatchers
	// finished has the events of replica.Replica.Finished.
	finished keyWatchers
	parked   parkedMaintainers
	// format and mayDrop are the replica.Format and MayDrop of the local replica, and sources is its number of sources. The
	// format of a client is the one that the response to its latest write has implied.
	format  atomic.Uint32
	mayDrop atomic.Bool
	sources metric.Number
	// formatFailedAt is when the members were last found not to support a higher format, or nil.
	formatFailedAt atomic.Pointer[time.Time]
	// earlierVersions has the bit 1<<v set once a peer of the earlier protocol version v has tried to connect to the group.
	earlierVersions atomic.Uint64
	// snapshotFormat is the format of the latest snapshot that this node took or restored.
	snapshotFormat atomic.Uint32
	// restorePoint describes the history of the local replica. It is nil while that is unknown.
	restorePoint atomic.Pointer[remote.RestorePoint]
	// pushesInFlight is the number of rows that this node is pushing to a queue.
	pushesInFlight atomic.Int64
	// claimSem serializes the claims of all handles; see memberClaims.execute.
	claimSem chan struct{}

	// hostMu guards host and servable.
	hostMu sync.Mutex
	// host is nil until a client needs it. servable holds the handles that it can borrow, oldest first.
	host     *clientHost
	servable []*member

	// mu guards open, types.handles and writes to handleTypes.
	mu sync.Mutex
	// handleTypes holds the distinct types of the open handles. It is nil until the first handle is opened.
	handleTypes atomic.Pointer[[]*types]
	open        map[*member]struct{}
}

// newInstance returns the instance for a new handle. A replica handle uses it only if it is the node's first.
func newInstance(net *mosaik.Network, k kind, o *options) (*instance, error) {
	if net == nil {
		return nil, fmt.Errorf("collections: %s %q: the network is nil", k.name, o.name)
	}
	access, err := groupaccess.Of(o.key, k.signature(), o.groups)
	if err != nil {
		return nil, fmt.Errorf("collections: %s %q: %w", k.name, o.name, err)
	}
	return &instance{
		kind: k, name: o.name, secret: o.secret, tickets: o.tickets, access: access, node: node.Of(net), describe: net.Discovery().Describe,
	}, nil
}

// isSame reports whether two instances belong to the same collection on the same node. Each client has its own instance.
func (i *instance) isSame(other *instance) bool {
	return i.node == other.node && i.access.Group == other.access.Group
}

// nodeName returns the name with which this node holds locks, jobs and cursors.
func (i *instance) nodeName() string { return i.describe(i.node.ID()) }

// observeToken raises the highest known fencing token to token.
func (i *instance) observeToken(token uint64) {
	for known := i.token.Load(); token > known && !i.token.CompareAndSwap(known, token); known = i.token.Load() {
	}
}

// typesOrNil dereferences a value of instance.handleTypes.
func typesOrNil(p *[]*types) []*types {
	if p == nil {
		return nil
	}
	return *p
}

// addHandle registers a handle and returns the types that it must use: handles with the same Go types share one types
// value and one index. addHandle fails if another handle on this node has incompatible types.
func (i *instance) addHandle(handle *member, t *types) (*types, error) {
	i.mu.Lock()
	defer i.mu.Unlock()
	all, own, use := typesOrNil(i.handleTypes.Load()), t.row(), t
	for _, v := range all {
		if other := v.row(); own != nil && other != nil {
			s := replica.Schema{Key: other.Key, Priority: other.Priority, Types: []string{other.Value}}
			if err := s.CheckTypes(*own); err != nil {
				return nil, fmt.Errorf("%w on this node: %w", ErrTypeMismatch, err)
			}
		}
		if v.pair == t.pair && !t.json {
			use = v
		}
	}
	if i.open == nil {
		i.open, i.claimSem = make(map[*member]struct{}), make(chan struct{}, 1)
	}
	i.open[handle] = struct{}{}
	use.handles++
	if use.handles == 1 {
		all = append(slices.Clip(all), use)
		i.handleTypes.Store(&all)
	}
	return use, nil
}

// removeHandle unregisters a handle. It reports whether the handle was the last user of its types, and whether it was
// the last handle.
func (i *instance) removeHandle(handle *member, t *types) (unused, last bool) {
	i.mu.Lock()
	defer i.mu.Unlock()
	delete(i.open, handle)
	t.handles--
	if t.handles == 0 {
		rest := slices.DeleteFunc(slices.Clone(typesOrNil(i.handleTypes.Load())), func(v *types) bool { return v == t })
		i.handleTypes.Store(&rest)
	}
	return t.handles == 0, len(i.open) == 0
}

// inUse reports whether a handle is open.
func (i *instance) inUse() bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	return len(i.open) > 0
}

// publish copies the schema, fencing token and sizes from the replica to the instance and its handles, and
// starts the background work that has become necessary.
func (m *stateMachine) publish() {
	for _, v := range typesOrNil(m.instance.handleTypes.Load()) {
		v.adoptSchema(m.data.Schema())
	}
	m.instance.setFormat(m.data.Format())
	if mayDrop := m.data.MayDrop(); mayDrop != m.instance.mayDrop.Load() {
		m.instance.mayDrop.Store(mayDrop)
	}
	m.instance.sources.Set(int64(m.data.SourceCount()))
	m.instance.observeToken(m.data.Token())
	m.instance.metrics.elements.Set(int64(m.data.Len()))
	m.instance.usage.size.Set(m.data.Size())
	m.instance.usage.quota.Set(m.data.Quota())
	m.instance.memory.observe(m.data.Size())
	m.instance.parked.wake(m.data)
}
