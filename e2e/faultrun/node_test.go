//go:build linux

package faultrun

import (
	"bufio"
	"context"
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
)

// This file is what runs in the process of a node: requests come in as lines of JSON, and are answered as soon as they
// are done.

// spec says to a process which node it is.
type spec struct {
	Network  string
	Seed     string   // of its identity
	Store    string   // directory; empty: in memory
	Listen   string   // empty: loopback, and peers are found in the registry
	Peers    []string // that it is told of
	Settings settings
	Follow   string // file of the follower of the map; empty: there is none
}

// Entries that groups with images keep of their logs.
const keptLeast, keptMost = 200, 2000

// settings are those of the groups.
type settings struct {
	Images             bool          // the counter and the map write out their state, and their logs are cut early
	Available          time.Duration // AvailabilityFirst
	Surface            bool          // the counter's merges do not propose again
	RemoveAfter        time.Duration // zero: the default
	RemoveDurableAfter time.Duration // likewise
	Patience           time.Duration // likewise
	Expect             int           // ExpectMembers
	Leases             time.Duration // WithLeaseReads; zero: without
	Collections        bool          // instead of the three machines
	Chains             bool          // chains of functions, too
	PurgeAfter         time.Duration // of discovery, zero: the default. If it is set nodes are told of one other only, once
}

// request is a line to a process.
type request struct {
	N       uint64
	Ask     string // do, read, all, status, transfer, disk, backup, followed, chain, close
	Group   int
	Command command       `json:",omitzero"`
	Key     uint32        `json:",omitempty"`
	Pad     int           `json:",omitempty"` // bytes that make the command long
	Within  time.Duration `json:",omitempty"`
	To      mosaik.PeerID `json:",omitzero"`
	Sync    time.Duration `json:",omitempty"` // how long syncs take from now on, see badDisk
	Path    string        `json:",omitempty"` // where a backup goes
	Pause   time.Duration `json:",omitempty"` // after which the caller of a chain gives up
}

// Outcomes of requests.
const (
	yes     = "yes"
	no      = "no"      // no effect, now or later
	unknown = "unknown" // perhaps
)

// reply is a line from a process: the answer to request N, or, if N is zero, news.
type reply struct {
	N       uint64        `json:",omitempty"`
	Outcome string        `json:",omitempty"`
	Err     string        `json:",omitempty"`
	Answer  answer        `json:",omitzero"`
	Index   groups.Index  `json:",omitempty"`
	Status  []groupStatus `json:",omitempty"`
	Clock   time.Time     `json:",omitzero"`  // with the status: what time it is there
	Began   time.Time     `json:",omitzero"`  // likewise: and when the process began
	Peers   int           `json:",omitempty"` // likewise: how many peers it knows
	Twin    bool          `json:",omitempty"` // likewise: another node uses this one's identity

	Up       bool          `json:",omitempty"` // the node is open
	ID       mosaik.PeerID `json:",omitzero"`
	Corrupt  bool          `json:",omitempty"` // the store is damaged, and the process ends
	Group    int           `json:",omitempty"` // of what follows
	Diverged []uint64      `json:",omitempty"` // commands that a merge did not take over
	Event    string        `json:",omitempty"`
	Ran      uint64        `json:",omitempty"` // the last function of a chain has begun for this call
}

// groupStatus is what the driver wants to know of a group.
type groupStatus struct {
	Online    bool
	Leads     bool
	Leader    mosaik.PeerID
	Term      uint64
	Genesis   string
	Voters    int
	Members   int
	Voting    []mosaik.PeerID
	Committed uint64
	Failed    string
	LogCut    bool
	Lossy     bool // some ancestor is
	Forks     int
	Merges    int
	Text      string
}

type group = groups.Group[command, question, answer]

// nodeMain runs a node until its input ends, or until it is told to close.
func nodeMain(text string) int {
	out := json.NewEncoder(os.Stdout)
	var mu sync.Mutex
	say := func(r reply) {
		mu.Lock()
		defer mu.Unlock()
		out.Encode(r)
	}
	var s spec
	if err := json.Unmarshal([]byte(text), &s); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	if err := serve(&s, say); err != nil {
		say(reply{Err: err.Error(), Corrupt: errors.Is(err, logstore.ErrCorrupt)})
		return 1
	}
	return 0
}

func serve(s *spec, say func(reply)) (err error) {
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
	disk := newBadDisk()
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
	n := &server{say: say, net: net, disk: disk}
	if s.Settings.Collections {
		if n.shelf, err = s.openShelf(net); err != nil {
			return err
		}
		if s.Follow != "" {
			n.follower = &follower{path: s.Follow}
			go n.follower.follow(ctx, n.shelf.cells)
		}
	}
	if s.Settings.Chains {
		if n.chain, err = serveChain(net, say); err != nil {
			return err
		}
	}
	for kind := range kinds {
		if n.shelf != nil {
			break
		}
		g, err := s.join(net, kind)
		if err != nil {
			return err
		}
		n.groups = append(n.groups, g)
		go n.watch(ctx, kind, g)
	}
	say(reply{Up: true, ID: net.ID()})
	lines := bufio.NewScanner(os.Stdin)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		var q request
		if err := json.Unmarshal(lines.Bytes(), &q); err != nil {
			return err
		}
		if q.Ask == "close" {
			err := net.Close()
			say(reply{N: q.N, Outcome: yes})
			return err
		}
		go n.serve(ctx, q)
	}
	return nil
}

// introduce tells a node of peers until it has met one. Unlike peers that it is given as contacts it forgets them as
// all others.
func introduce(ctx context.Context, net *mosaik.Network, peers []mosaik.PeerAddr) {
	for ctx.Err() == nil && len(net.Discovery().Status().Neighbours) == 0 {
		for _, p := range peers {
			net.Discovery().SyncWith(ctx, p) // it is tried again if it fails
		}
		select {
		case <-time.After(500 * time.Millisecond):
		case <-ctx.Done():
		}
	}
}

// options are those of all groups.
func (s *spec) options() []groups.Option {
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
	if set.Leases > 0 {
		opts = append(opts, groups.WithLeaseReads(set.Leases))
	}
	if set.Images && set.Collections {
		opts = append(opts, groups.WithRetention(shortLogs))
	}
	return opts
}

// shortLogs has logs cut early.
var shortLogs = groups.Retention{Keep: keptLeast, MaxEntries: keptMost, Chunk: 16 << 10}

// join joins the group of a machine.
func (s *spec) join(net *mosaik.Network, kind int) (*group, error) {
	set, opts := &s.Settings, s.options()
	if set.Surface && kind == counter {
		opts = append(opts, groups.MergeSurface())
	}
	key := groups.KeyFrom("the key of the " + kindNames[kind] + " of " + s.Network)
	if set.Images && kind != register {
		opts = append(opts, groups.WithRetention(shortLogs))
		return groups.Join(net, key, newImaged(kind), opts...)
	}
	return groups.Join(net, key, newMachine(kind), opts...)
}

// processBegan is one of the first things that a process does.
var processBegan = time.Now()

// server answers requests.
type server struct {
	say    func(reply)
	net    *mosaik.Network
	disk   *badDisk
	groups []*group
	shelf  *shelf // nil if there are groups

	follower *follower                    // of the shelf's map
	chain    *functions.Caller[link, int] // nil: there are no chains
}

// watch tells of what happens to a group. Commands that a merge did not take over are told with their ids.
func (n *server) watch(ctx context.Context, kind int, g *group) {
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
		n.say(r)
	}
}

func (n *server) serve(ctx context.Context, q request) {
	if q.Within > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, q.Within)
		defer cancel()
	}
	r := reply{N: q.N, Outcome: yes}
	var err error
	switch q.Ask {
	case "disk":
		n.disk.set(q.Sync)
	case "backup":
		err = n.shelf.backupAll(ctx, q.Path)
	case "followed":
		err = n.follower.compare(ctx, n.shelf.cells)
	case "chain":
		err = callChain(ctx, n.chain, q)
	case "status":
		r.Clock, r.Began = time.Now(), processBegan
		known := n.net.Discovery().Status()
		r.Peers, r.Twin = known.Peers, known.Duplicate != nil
		if n.shelf != nil {
			r.Status = n.shelf.statuses()
		}
		for _, g := range n.groups {
			r.Status = append(r.Status, statusOf(g.Status()))
		}
	default:
		call := n.call
		if n.shelf != nil {
			call = n.shelf.call
		}
		r.Answer, r.Index, err = call(ctx, q)
	}
	if err != nil {
		r.Err = err.Error()
		if r.Outcome = unknown; errors.Is(err, groups.ErrNotApplied) {
			r.Outcome = no
		}
	}
	n.say(r)
}

// call makes a call of a group.
func (n *server) call(ctx context.Context, q request) (answer, groups.Index, error) {
	var res groups.Result[answer]
	var err error
	g := n.groups[q.Group]
	switch q.Ask {
	case "do":
		q.Command.Pad = make([]byte, q.Pad)
		res, err = g.Execute(ctx, q.Command)
	case "read":
		res, err = g.Query(ctx, question{Key: q.Key}, groups.Strong)
	case "all":
		res, err = g.Query(ctx, question{All: true}, groups.Strong)
	case "transfer":
		err = g.LeadershipTransfer(ctx, q.To)
	}
	return res.Value, res.Index, err
}

func statusOf(st groups.Status) groupStatus {
	out := groupStatus{
		Online: st.Online, Leads: st.Leader == st.Self, Leader: st.Leader, Term: st.Term, Genesis: st.History, Voters: st.Voters,
		Members: len(st.Members), Committed: uint64(st.Committed), LogCut: st.LogCut, Text: st.String(),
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
