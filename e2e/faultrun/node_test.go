//go:build linux

package faultrun

import (
	"bufio"
	"context"
	cryptorand "crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/internal/testutil/logcheck"
)

// This file is the program of a node's process. It reads requests as JSON lines from stdin, handles them concurrently,
// and writes each reply to stdout when it is ready.

// nodeSpec configures the process of a node.
type nodeSpec struct {
	Network    string
	Seed       string   // seed of the node's identity
	Store      string   // store directory; empty for a volatile node
	Listen     string   // listen address; if empty, the node uses loopback and the local registry
	Peers      []string // addresses of the initial peers
	Settings   settings
	MirrorFile string // state file of the map's mirror; empty disables the mirror
}

// Log retention of groups with snapshots, in entries.
const minLogEntries, maxLogEntries = 200, 2000

// settings configures the groups of a cluster.
type settings struct {
	Snapshots          bool          // the counter and the map take snapshots and compact their logs early
	Available          time.Duration // AvailabilityFirst
	Surface            bool          // the counter uses MergeSurface, so merges do not reapply its commands
	RemoveAfter        time.Duration // zero selects the default
	RemoveDurableAfter time.Duration // zero selects the default
	Patience           time.Duration // zero selects the default
	Expect             int           // ExpectMembers
	Leases             time.Duration // WithLeaseReads; zero disables lease reads
	EarlyCommit        bool          // WithEarlyCommit
	Collections        bool          // run collections instead of the three state machines
	Workers            bool          // run the workload of workers_node_test.go instead of the three state machines
	Log                bool          // run the workload of log_node_test.go instead of the three state machines
	Chains             bool          // also run call chains
	PurgeAfter         time.Duration // discovery's PurgeAfter; if set, each node is introduced to only one peer, once
}

// request is one line of input to a node's process.
type request struct {
	N           uint64
	Kind        string // do, read, all, status, transfer, disk, backup, mirror, chain, drain, entries or close
	Group       int
	Command     command       `json:",omitzero"`
	Key         uint32        `json:",omitempty"`
	Pad         int           `json:",omitempty"` // bytes of padding for the command
	Timeout     time.Duration `json:",omitempty"`
	To          mosaik.PeerID `json:",omitzero"`
	SyncDelay   time.Duration `json:",omitempty"` // new sync delay; see faultyDisk
	Path        string        `json:",omitempty"` // backup directory
	CancelAfter time.Duration `json:",omitempty"` // when the caller of a chain cancels
}

// Outcomes of requests.
const (
	outcomeOK         = "yes"
	outcomeNotApplied = "no"      // the request had no effect and never will
	outcomeUnknown    = "unknown" // the request may have had an effect
)

// reply is one line of output from a node's process. It is the response to request N, or a notification if N is zero.
type reply struct {
	N         uint64           `json:",omitempty"`
	Outcome   string           `json:",omitempty"`
	Err       string           `json:",omitempty"`
	Response  response         `json:",omitzero"`
	Index     groups.Index     `json:",omitempty"`
	Status    []groupStatus    `json:",omitempty"`
	Clock     time.Time        `json:",omitzero"`  // status: the node's wall clock
	Started   time.Time        `json:",omitzero"`  // status: the wall clock when the process started
	Peers     int              `json:",omitempty"` // status: the number of known peers
	Duplicate bool             `json:",omitempty"` // status: another node uses this node's identity
	Queue     *queueState      `json:",omitempty"` // drain: the state of the queue
	Entries   []logcheck.Entry `json:",omitempty"` // entries: the items of the log

	Up          bool            `json:",omitempty"` // the node has started
	ID          mosaik.PeerID   `json:",omitzero"`
	Corrupt     bool            `json:",omitempty"` // the store is corrupt, and the process exits
	Group       int             `json:",omitempty"` // the group that Diverged and Event refer to
	Diverged    []uint64        `json:",omitempty"` // commands that a merge dropped
	Event       string          `json:",omitempty"`
	Ran         uint64          `json:",omitempty"` // id of a call for which the last function of a chain has started
	Observation *workerEvent    `json:",omitempty"` // an observation of a workerNode
	LogEvent    *logcheck.Event `json:",omitempty"` // an observation of a logNode
}

// groupStatus is the part of a group's status that the tests use.
type groupStatus struct {
	Online    bool
	IsLeader  bool
	Leader    mosaik.PeerID
	Term      uint64
	History   string
	Voters    int
	Members   int
	Voting    []mosaik.PeerID
	Committed uint64
	Failed    string
	Compacted bool
	Lossy     bool // an ancestor history is lossy
	Forks     int
	Merges    int
	Text      string
}

type group = groups.Group[command, query, response]

// nodeMain runs a node until stdin is closed or a close request arrives. It returns the exit code.
func nodeMain(text string) int {
	out := json.NewEncoder(os.Stdout)
	var mu sync.Mutex
	emit := func(r reply) {
		mu.Lock()
		defer mu.Unlock()
		out.Encode(r)
	}
	var s nodeSpec
	if err := json.Unmarshal([]byte(text), &s); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	if err := serve(&s, emit); err != nil {
		emit(reply{Err: err.Error(), Corrupt: errors.Is(err, logstore.ErrCorrupt)})
		return 1
	}
	return 0
}

func serve(s *nodeSpec, emit func(reply)) (err error) {
	log := slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug}))
	opts := []mosaik.Option{mosaik.WithSeed(s.Seed), mosaik.WithLogger(log)}
	if s.Listen != "" {
		opts = append(opts, mosaik.WithListen(s.Listen), mosaik.WithReach(mosaik.LAN), mosaik.WithoutRegistry())
	}
	var peers []mosaik.PeerAddr
	for _, text := range s.Peers {
		p, err := mosaik.ParsePeerAddr(text)
		if err != nil {
			return err
		}
		peers = append(peers, p)
	}
	if purge := s.Settings.PurgeAfter; purge > 0 {
		opts = append(opts, mosaik.WithDiscovery(discovery.Config{PurgeAfter: purge, AnnounceInterval: purge / 4}))
	} else {
		opts = append(opts, mosaik.WithBootstrap(peers...))
	}
	disk := newFaultyDisk()
	if s.Store != "" {
		store, err := pebble.Open(s.Store, pebble.WithLogger(log))
		if err != nil {
			return err
		}
		defer store.Close()
		opts = append(opts, mosaik.WithStorage(store))
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	net, err := mosaik.New(ctx, s.Network, opts...)
	if err != nil {
		return err
	}
	defer net.Close()
	if s.Settings.PurgeAfter > 0 {
		go introduce(ctx, net, peers)
	}
	n := &server{emit: emit, net: net, disk: disk}
	if s.Settings.Collections {
		if n.collections, err = s.openCollections(net); err != nil {
			return err
		}
		if s.MirrorFile != "" {
			n.mirror = &mirror{path: s.MirrorFile}
			go n.mirror.run(ctx, n.collections.cells)
		}
	}
	if s.Settings.Chains {
		if n.chain, err = serveChain(net, emit); err != nil {
			return err
		}
	}
	if s.Settings.Workers {
		if n.workers, err = s.startWorkers(ctx, net, emit); err != nil {
			return err
		}
	}
	if s.Settings.Log {
		if n.log, err = s.startLog(ctx, net, emit); err != nil {
			return err
		}
	}
	for kind := range numKinds {
		if n.collections != nil || n.workers != nil || n.log != nil {
			break
		}
		g, err := s.join(net, kind)
		if err != nil {
			return err
		}
		n.groups = append(n.groups, g)
		go n.watch(ctx, kind, g)
	}
	emit(reply{Up: true, ID: net.ID()})
	lines := bufio.NewScanner(os.Stdin)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		var q request
		if err := json.Unmarshal(lines.Bytes(), &q); err != nil {
			return err
		}
		if q.Kind == "close" {
			if n.workers != nil {
				n.workers.beforeClose()
			}
			err := net.Close()
			emit(reply{N: q.N, Outcome: outcomeOK})
			return err
		}
		go n.serve(ctx, q)
	}
	return nil
}

// introduce syncs with peers until the node has a neighbor. Unlike bootstrap peers, these peers are purged like any
// other.
func introduce(ctx context.Context, net *mosaik.Network, peers []mosaik.PeerAddr) {
	for ctx.Err() == nil && len(net.Discovery().Status().Neighbours) == 0 {
		for _, p := range peers {
			net.Discovery().SyncWith(ctx, p) // the loop retries on failure
		}
		select {
		case <-time.After(500 * time.Millisecond):
		case <-ctx.Done():
		}
	}
}

// options returns the options that all groups share.
func (s *nodeSpec) options() []groups.Option {
	set := &s.Settings
	opts := []groups.Option{
		groups.ExpectMembers(max(1, set.Expect)),
		groups.WithConsensus(groups.Consensus{
			BootstrapDelay: 500 * time.Millisecond, RemoveAfter: set.RemoveAfter, RemoveDurableAfter: set.RemoveDurableAfter, Patience: set.Patience,
		}),
	}
	if set.Available > 0 {
		opts = append(opts, groups.AvailabilityFirst(set.Available))
	}
	if set.EarlyCommit {
		opts = append(opts, groups.WithEarlyCommit())
	}
	if set.Leases > 0 {
		opts = append(opts, groups.WithLeaseReads(set.Leases))
	}
	if set.Snapshots && (set.Collections || set.Workers || set.Log) {
		opts = append(opts, groups.WithRetention(shortRetention))
	}
	return opts
}

// shortRetention makes groups compact their logs early.
var shortRetention = groups.Retention{Keep: minLogEntries, MaxEntries: maxLogEntries, Chunk: 16 << 10}

// join joins the group of the given state machine.
func (s *nodeSpec) join(net *mosaik.Network, kind int) (*group, error) {
	set, opts := &s.Settings, s.options()
	if set.Surface && kind == counterGroup {
		opts = append(opts, groups.MergeSurface())
	}
	key := groups.KeyFrom("the key of the " + kindNames[kind] + " of " + s.Network)
	if set.Snapshots && kind != registerGroup {
		opts = append(opts, groups.WithRetention(shortRetention))
		return groups.Join(net, key, newSnapshotter(kind), opts...)
	}
	return groups.Join(net, key, newStateMachine(kind), opts...)
}

// processStart is the wall clock time at which the process was initialized.
var processStart = time.Now()

// server handles requests.
type server struct {
	emit        func(reply)
	net         *mosaik.Network
	disk        *faultyDisk
	groups      []*group
	collections *collectionSet // nil unless Settings.Collections is set
	workers     *workerNode    // nil unless Settings.Workers is set
	log         *logNode       // nil unless Settings.Log is set

	mirror *mirror                           // mirror of the map collection
	chain  *functions.Caller[chainCall, int] // nil unless Settings.Chains is set
}

// watch forwards a group's events to the test, including the ids of commands that a merge dropped.
func (s *server) watch(ctx context.Context, kind int, g *group) {
	for ev := range g.Events(ctx) {
		r := reply{Group: kind, Event: ev.Kind.String()}
		switch ev.Kind {
		case groups.Merged, groups.Forked, groups.Diverged:
			r.Event = fmt.Sprintf("%v: %d commands of %s into %s", ev.Kind, ev.Commands, ev.From, ev.Into)
		case groups.StateReset, groups.StateFetched, groups.StateDiverged, groups.FetchFailed, groups.GroupEnded, groups.QuorumLost, groups.Lagged:
		default:
			continue
		}
		if ev.Reason != "" {
			r.Event += ": " + ev.Reason
		}
		if ev.Lossy {
			r.Event += " (lossy)"
		}
		if ev.Kind == groups.Diverged || ev.Kind == groups.Lagged {
			for _, d := range g.Divergences() {
				for _, c := range d.Commands {
					r.Diverged = append(r.Diverged, c.ID)
				}
			}
		}
		s.emit(r)
	}
}

func (s *server) serve(ctx context.Context, q request) {
	if q.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, q.Timeout)
		defer cancel()
	}
	r := reply{N: q.N, Outcome: outcomeOK}
	var err error
	switch q.Kind {
	case "disk":
		s.disk.setSyncDelay(q.SyncDelay)
	case "backup":
		err = s.collections.backupAll(ctx, q.Path)
	case "mirror":
		err = s.mirror.compare(ctx, s.collections.cells)
	case "chain":
		err = callChain(ctx, s.chain, q)
	case "drain":
		r.Queue, err = s.workers.drain(ctx)
	case "entries":
		r.Entries, err = s.log.drain(ctx)
	case "status":
		r.Clock, r.Started = time.Now(), processStart
		known := s.net.Discovery().Status()
		r.Peers, r.Duplicate = known.Peers, known.Duplicate != nil
		if s.collections != nil {
			r.Status = s.collections.statuses()
		}
		if s.workers != nil {
			r.Status = s.workers.statuses()
		}
		if s.log != nil {
			r.Status = []groupStatus{statusOf(s.log.Log.Status().Group), statusOf(s.log.Bounded.Status().Group)}
		}
		for _, g := range s.groups {
			r.Status = append(r.Status, statusOf(g.Status()))
		}
	default:
		call := s.call
		if s.collections != nil {
			call = s.collections.call
		}
		r.Response, r.Index, err = call(ctx, q)
	}
	if err != nil {
		r.Err = err.Error()
		r.Outcome = outcomeUnknown
		if errors.Is(err, groups.ErrNotApplied) {
			r.Outcome = outcomeNotApplied
		}
	}
	s.emit(r)
}

// call executes a request on a group.
func (s *server) call(ctx context.Context, q request) (response, groups.Index, error) {
	var res groups.Result[response]
	var err error
	g := s.groups[q.Group]
	switch q.Kind {
	case "do":
		q.Command.Pad = make([]byte, q.Pad)
		cryptorand.Read(q.Command.Pad) // The store would compress zeros, so that they fit on a nearly full disk.
		res, err = g.Execute(ctx, q.Command)
	case "read":
		res, err = g.Query(ctx, query{Key: q.Key}, groups.Strong)
	case "all":
		res, err = g.Query(ctx, query{All: true}, groups.Strong)
	case "transfer":
		err = g.LeadershipTransfer(ctx, q.To)
	}
	return res.Value, res.Index, err
}

func statusOf(st groups.Status) groupStatus {
	out := groupStatus{
		Online: st.Online, IsLeader: st.Leader == st.Self, Leader: st.Leader, Term: st.Term, History: st.History, Voters: st.Voters,
		Members: len(st.Members), Committed: uint64(st.Committed), Compacted: st.LogCut, Text: st.String(),
	}
	if st.Failed != nil {
		out.Failed = st.Failed.Error()
	}
	for _, m := range st.Members {
		if m.Voter {
			out.Voting = append(out.Voting, m.Peer)
		}
	}
	for _, a := range st.Lineage {
		out.Lossy = out.Lossy || a.Lossy
		if a.How == groups.MergedInto {
			out.Merges++
		} else {
			out.Forks++
		}
	}
	return out
}
