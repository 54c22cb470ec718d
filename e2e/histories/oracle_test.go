package histories

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/status"
)

// outcome is something that the model counts. All but the first and the operator's commands are exceptions from its checks.
type outcome string

const (
	flawless           outcome = "all hosts serve, and have all acknowledged writes"
	lostWithMemory     outcome = "write lost: a majority of the voters in memory stopped, and no other member had applied it"
	lostWithDisks      outcome = "write lost: a majority of the voters' disks was destroyed, and no other member had applied it"
	lostToOldDisk      outcome = "write lost: an old disk returned, and no reachable peer could recognize it"
	keptApart          outcome = "write kept in a second history, which waits for an operator"
	quorumDestroyed    outcome = "a group waits for an operator, because the data of a quorum is lost"
	yieldsToRemnant    outcome = "a group waits for an operator, because it is in conflict with a history that prevails but cannot serve"
	awaitsRetired      outcome = "a new group waits for an operator, because a node has missed the departure of a member on disk"
	splitByOldDisk     outcome = "members disagree or stall after an old disk that no reachable peer could recognize"
	lockRemnant        outcome = "the lock serves, except on the members that are left of a history without a quorum"
	lockOnOldDisk      outcome = "two lock holders: an old disk returned, and no reachable peer could recognize it"
	lockOnRevivedDisks outcome = "two lock holders: a majority bootstrapped the lock without its volumes, and then got them back"
	lockBeyondNumber   outcome = "two lock holders: among more hosts than the number, a quorum of empty hosts reached no node with the lock"
	typedMerge         outcome = "the operator has typed a merge"
	typedRecovery      outcome = "the operator has typed a recovery"
	needsStoppedNode   outcome = "the status asks for a step on a stopped node, which the operator of the model does not take"
	lockNotPromised    outcome = "two lock holders among nodes that share neither a list nor a number"
)

// recognitionTime is how long two members must have been online together until each must recognize the other's earlier disk
// images. Members record each other's progress every 30 s, and the programs pause for up to 15 s.
const recognitionTime = 45 * time.Second

// write is an attempt to sell a seat. Its buyer is unique, and is no part of another buyer's name.
type write struct {
	sale
	group        group
	began        time.Time
	acknowledged time.Time // zero if the call is in progress or its outcome is unknown
	erased       bool      // the last replica that had applied it has dropped it
	destroyed    outcome   // why all of its copies are gone, if they are
	rolledBack   bool      // an old disk without it went unrecognized
}

// precedes reports whether a write was acknowledged before another one began.
func (w *write) precedes(other *write) bool {
	return !w.acknowledged.IsZero() && w.acknowledged.Before(other.began)
}

// storage is a disk, or the memory of one process, as the oracle last saw it.
type storage struct {
	dir      string // empty in memory
	peer     mosaik.PeerID
	replicas map[group]*replica
	lastUsed time.Time
}

// replica is the part of a storage that belongs to one group.
type replica struct {
	history string          // in which it was last online or in conflict; empty for an empty or old disk
	applied map[*write]bool // it may have further writes in its log
	// missing is not nil for an old disk that has not been online yet, and lists the writes that began before it returned.
	missing []*write
	// together says since when each peer has been online beside this replica, and seen up to when this replica must remember it.
	together, seen map[mosaik.PeerID]time.Time
}

// membership is the newest known set of voters of a history.
type membership struct {
	term   uint64
	voters []mosaik.PeerID
}

// oracle decides what the groups owe to their users, from the faults and from the public status and local reads of the members.
// The run calls observe before each fault, so the network is constant between two observations.
type oracle struct {
	*fleet
	record func(format string, args ...any)

	attached    map[*host]*storage
	existing    map[*storage]bool // the attached storages and the unmounted volumes, but no images
	memberships map[group]map[string]membership
	origins     map[group]map[string]*origin // by history
	views       map[*process]*view
	observed    time.Time      // the time of the previous observation
	restarts    map[group]int  // how often empty hosts have bootstrapped the group again, as the rules permit
	recovered   map[group]bool // an operator has ordered a recovery, which overrides those rules
	misled      map[group]bool // an old disk has had a leader while no reachable peer could recognize it
	lockRevived bool           // a volume has brought back a history of the lock after its host had joined another

	// mu guards the following fields, which the programs use too.
	mu       sync.Mutex
	writes   map[string]*write // by buyer
	attempts int
	holders  map[*process]holder
	overlaps []string
	outcomes map[outcome]bool
}

// holder is a program that has acquired the lock and has not released it.
type holder struct {
	name  string
	lease *collections.Lease
}

func newOracle(f *fleet, record func(string, ...any)) *oracle {
	o := &oracle{fleet: f, record: record, attached: map[*host]*storage{}, existing: map[*storage]bool{},
		memberships: map[group]map[string]membership{}, origins: map[group]map[string]*origin{}, views: map[*process]*view{},
		restarts: map[group]int{}, recovered: map[group]bool{}, misled: map[group]bool{},
		writes: map[string]*write{}, holders: map[*process]holder{}, outcomes: map[outcome]bool{}}
	for _, g := range allGroups {
		o.memberships[g], o.origins[g] = map[string]membership{}, map[string]*origin{}
	}
	for _, h := range f.hosts {
		o.attach(h, o.newStorage(h.dir))
	}
	return o
}

// begin registers a write before its call, because a member can apply it and be destroyed before the call returns.
func (o *oracle) begin(g group, seat, seller string) *write {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.attempts++
	w := &write{group: g, began: time.Now(), Seat: seat, Buyer: fmt.Sprintf("%s#%05d", seller, o.attempts)}
	o.writes[w.Buyer] = w
	return w
}

func (o *oracle) end(w *write, sold bool, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if sold {
		w.acknowledged = time.Now()
	} else if err == nil {
		delete(o.writes, w.Buyer)
	}
}

// acquired notices if another program is still entitled to use the lock.
func (o *oracle) acquired(p *process, name string, lease *collections.Lease) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, other := range o.holders {
		if held(other.lease) && held(lease) {
			overlap := fmt.Sprintf("at %s, %s has acquired the lock while %s held it", clock(time.Now()), name, other.name)
			o.overlaps = append(o.overlaps, overlap)
		}
	}
	o.holders[p] = holder{name, lease}
}

// checkOverlaps judges the overlapping leases since the previous observation, so that no later fault excuses them.
func (o *oracle) checkOverlaps() {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, overlap := range o.overlaps {
		switch {
		case o.servers[0].local:
			o.outcomes[lockNotPromised] = true
		case o.lockRevived:
			o.outcomes[lockOnRevivedDisks] = true
		case o.misled[theLock]:
			o.outcomes[lockOnOldDisk] = true
		case o.oversized && o.restarts[theLock] > 0:
			o.outcomes[lockBeyondNumber] = true
		default:
			o.Error(overlap)
		}
	}
	o.overlaps = nil
}

func (o *oracle) released(p *process) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.holders, p)
}

// clock formats a time like the schedule. Virtual time starts at midnight.
func clock(t time.Time) string {
	return t.Sub(t.Truncate(24 * time.Hour)).Round(time.Millisecond).String()
}

func (o *oracle) newStorage(dir string) *storage {
	s := &storage{dir: dir, replicas: map[group]*replica{}}
	for _, g := range allGroups {
		s.replicas[g] = &replica{applied: map[*write]bool{}, seen: map[mosaik.PeerID]time.Time{}}
	}
	return s
}

// image returns a copy of a stopped host's storage.
func (o *oracle) image(h *host, dir string) *storage {
	original := o.attached[h]
	s := &storage{dir: dir, peer: original.peer, lastUsed: original.lastUsed, replicas: map[group]*replica{}}
	for g, r := range original.replicas {
		s.replicas[g] = &replica{history: r.history, applied: maps.Clone(r.applied), missing: r.missing, seen: maps.Clone(r.seen)}
	}
	return s
}

// attach gives a host another storage, and returns the previous one.
func (o *oracle) attach(h *host, s *storage) *storage {
	previous := o.attached[h]
	o.attached[h], o.existing[s] = s, true
	return previous
}

func (o *oracle) started(h *host) { o.attached[h].peer = h.net.ID() }

// stopped records that a host has stopped, or has closed its groups.
func (o *oracle) stopped(h *host) {
	s := o.attached[h]
	s.lastUsed = time.Now()
	o.observe() // a graceful stop takes time, and changes the voters
	if s.dir == "" {
		o.destroy(o.attach(h, o.newStorage("")))
	}
}

// remount records that a host gets its volume back, and loses the directory that it has used meanwhile.
func (o *oracle) remount(volume, standIn *storage) {
	before, meanwhile := volume.replicas[theLock].history, standIn.replicas[theLock].history
	o.lockRevived = o.lockRevived || before != "" && meanwhile != "" && before != meanwhile && o.restarts[theLock] > 0
	// For a group in which the host has taken part with the same key, the volume is an old disk.
	if standIn.peer == volume.peer {
		o.outdate(volume, standIn)
	}
	o.destroy(standIn)
}

// outdate records that a disk returns after its host has run with the same key on another one.
func (o *oracle) outdate(old, newer *storage) {
	if !newer.lastUsed.After(old.lastUsed) {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	for g, r := range old.replicas {
		if n := newer.replicas[g]; n.history == "" && n.missing == nil && len(n.applied) == 0 {
			continue // the other disk has never had the group
		}
		r.history, r.missing = "", []*write{}
		for _, w := range o.writes {
			if w.group == g && !r.applied[w] {
				r.missing = append(r.missing, w)
			}
		}
	}
}

// destroy records the loss of a storage. That excuses the loss of a write only if a majority of the voters has lost its data, and no
// remaining replica has applied the write.
func (o *oracle) destroy(s *storage) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.existing, s)
	excuse := lostWithMemory
	if o.medium == onDisk {
		excuse = lostWithDisks
	}
	for _, g := range dataGroups {
		if !o.majorityLost(g, s.replicas[g].history) {
			continue
		}
		for _, w := range o.writes {
			if w.group == g && !w.erased && !o.exists(w) {
				w.destroyed = excuse
			}
		}
	}
}

// exists reports whether a replica has applied a write.
func (o *oracle) exists(w *write) bool {
	for s := range o.existing {
		if s.replicas[w.group].applied[w] {
			return true
		}
	}
	return false
}

// intactVoters returns the number of voters of a history whose data exists, and the number of all its voters.
func (o *oracle) intactVoters(g group, history string) (intact, voters int) {
	m := o.memberships[g][history]
	for s := range o.existing {
		if s.replicas[g].history == history && slices.Contains(m.voters, s.peer) {
			intact++
		}
	}
	return intact, len(m.voters)
}

// majorityLost reports whether a majority of the voters of a history has lost its data. An empty name stands for any history.
func (o *oracle) majorityLost(g group, history string) bool {
	for name := range o.memberships[g] {
		if intact, voters := o.intactVoters(g, name); (history == "" || name == history) && 2*(voters-intact) > voters {
			return true
		}
	}
	return false
}

// quorumSurvives reports whether the data of a quorum of some history exists, or the group has never had a history.
func (o *oracle) quorumSurvives(g group) bool {
	for history := range o.memberships[g] {
		if intact, voters := o.intactVoters(g, history); 2*intact > voters {
			return true
		}
	}
	return len(o.memberships[g]) == 0
}

// mayStayApart reports whether a group has two histories after a bootstrap that no rule could prevent. They wait for an operator.
func (o *oracle) mayStayApart(g group) bool {
	inConflict := func(h *host) bool { return h.isMember() && len(h.status(g).Conflicts) > 0 }
	return o.restarts[g] > 0 && slices.ContainsFunc(o.hosts, inConflict)
}

// mayYield reports whether a host may reject calls during a conflict. A history with a quorum keeps serving if it is on disk and
// has several voters, or is the oldest in memory, has had several voters, and has half of its expected members.
func (o *oracle) mayYield(h *host, g group) bool {
	if !h.isMember() {
		return true // a client may have reached either history
	}
	history := h.status(g).History
	switch intact, voters := o.intactVoters(g, history); {
	case 2*intact <= voters:
		return true
	case o.medium == onDisk:
		return voters == 1
	default:
		return !o.isOldest(g, history) || !o.origins[g][history].severalVoters || 2*len(o.membersOf(g, history)) < cmp.Or(h.members, len(h.seeds))
	}
}

// membersOf returns the running members that are in a history.
func (o *oracle) membersOf(g group, history string) []*host {
	return filter(o.hosts, func(h *host) bool { return h.isMember() && h.status(g).History == history })
}

// hasSplitLogs reports whether an old disk that went unrecognized has visibly led to two different logs of one history. For the data
// groups, the evidence is an acknowledged write from before the rollback that some members have, and that is missing from a member
// with a later write. If the logs differ in other entries, such as the first one of a leader, only the members can see it.
func (o *oracle) hasSplitLogs(g group) bool {
	if !o.misled[g] || g == theLock {
		return o.misled[g]
	}
	if slices.ContainsFunc(o.hosts, func(h *host) bool { return h.isMember() && h.report(g).Code == status.CodeLogConflict }) {
		return true
	}
	for _, w := range o.writes {
		if w.group != g || !w.rolledBack || !o.exists(w) {
			continue
		}
		for s := range o.existing {
			if r := s.replicas[g]; !r.applied[w] && slices.ContainsFunc(slices.Collect(maps.Keys(r.applied)), w.precedes) {
				return true
			}
		}
	}
	return false
}

// isLockRemnant reports whether a member is left of a lock's history without a quorum, which empty hosts have bootstrapped again.
func (o *oracle) isLockRemnant(h *host) bool {
	if !h.isMember() || h.status(theLock).History == "" {
		return false
	}
	intact, voters := o.intactVoters(theLock, h.status(theLock).History)
	return o.restarts[theLock] > 0 && 2*intact <= voters
}

// waitsForRemnant reports whether one of the histories in a conflict cannot serve by itself, so that none serves if it prevails.
func (o *oracle) waitsForRemnant(g group) bool {
	isRemnant := func(h *host) bool {
		history := h.status(g).History
		intact, voters := o.intactVoters(g, history)
		tooFew := o.medium == inMemory && 2*len(o.membersOf(g, history)) < cmp.Or(h.members, len(h.seeds))
		return history != "" && (2*intact <= voters || tooFew)
	}
	return g != theLock && o.mayStayApart(g) && slices.ContainsFunc(filter(o.hosts, (*host).isMember), isRemnant)
}

// observe reads the status and the state of all running members.
func (o *oracle) observe() {
	members := filter(o.hosts, (*host).isMember)
	o.observeContacts()
	for _, g := range allGroups {
		statuses := map[*host]groups.Status{}
		for _, h := range members {
			statuses[h] = h.status(g)
			o.observeVoters(g, statuses[h])
		}
		for _, h := range members {
			if g != theLock {
				o.observeState(h, g, statuses[h])
			}
			o.observeOldDisk(h, g, statuses[h])
			if r := o.attached[h].replicas[g]; statuses[h].Online || hasLeft(h, statuses[h]) {
				r.history, r.missing = statuses[h].History, nil
			} else if s := statuses[h]; len(s.Conflicts) > 0 && s.Committed > 0 && r.missing == nil {
				r.history = s.History // it may have joined a history that has gone offline before the next observation
			}
		}
		for _, h := range o.hosts {
			o.observePeers(h, g, statuses)
		}
		o.checkBootstraps(g, members, statuses)
	}
	o.observed = time.Now()
	o.checkOverlaps()
}

// hasLeft reports whether a replica in memory is in no history, as after its removal. It has no log, and its state only serves stale
// reads until it joins again.
func hasLeft(h *host, s groups.Status) bool { return h.dir == "" && s.History == "" }

// observeVoters keeps the voters that the latest leader of a history reports.
func (o *oracle) observeVoters(g group, s groups.Status) {
	known, ok := o.memberships[g][s.History]
	isNewer := s.Term > known.term || s.Term == known.term && s.Role == groups.Leader
	if s.Voters == 0 || s.Leader.IsZero() || ok && !isNewer {
		return
	}
	m := membership{term: s.Term}
	for _, member := range s.Members {
		if member.Voter {
			m.voters = append(m.voters, member.Peer)
		}
	}
	if !slices.Equal(m.voters, known.voters) && g == theMap {
		voters := filter(o.hosts, func(h *host) bool { return slices.Contains(m.voters, o.attached[h].peer) })
		o.record("    (history %s of the %s has %d voters, among them %v)", s.History, g, len(m.voters), voters)
	}
	o.memberships[g][s.History] = m
}

// observeState updates the writes that a replica has applied. A replica that is offline may not have replayed its log yet, so only
// one that is online shows that it has dropped a write.
func (o *oracle) observeState(h *host, g group, s groups.Status) {
	r, buyers := o.attached[h].replicas[g], h.buyers(g)
	if hasLeft(h, s) {
		buyers = nil
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, buyer := range buyers {
		if w := o.writes[buyer]; w != nil {
			r.applied[w], w.erased, w.destroyed = true, false, ""
		}
	}
	for w := range r.applied {
		if (s.Online || hasLeft(h, s)) && buyers[w.Seat] != w.Buyer {
			delete(r.applied, w)
			w.erased = !o.exists(w)
		}
	}
}

// observeOldDisk excuses the writes that an old disk lacks, if it has a leader while no reachable peer can recognize it.
func (o *oracle) observeOldDisk(h *host, g group, current groups.Status) {
	s := o.attached[h]
	recognizes := func(peer *host) bool {
		return peer.isMember() && peer.side == h.side && o.attached[peer].replicas[g].seen[s.peer].After(s.lastUsed)
	}
	if s.replicas[g].missing == nil || current.Leader.IsZero() || slices.ContainsFunc(o.servers, recognizes) {
		return
	}
	o.misled[g] = true
	for _, w := range s.replicas[g].missing {
		w.rolledBack = true
	}
}

// observePeers updates what a replica must remember about the progress of its peers.
func (o *oracle) observePeers(h *host, g group, statuses map[*host]groups.Status) {
	r, now := o.attached[h].replicas[g], time.Now()
	together := map[mosaik.PeerID]time.Time{}
	for peer, s := range statuses {
		if peer == h || peer.side != h.side || !s.Online || !statuses[h].Online || s.History != statuses[h].History {
			continue
		}
		since, ok := r.together[s.Self]
		if !ok {
			since = now
		}
		together[s.Self] = since
		if now.Sub(since) >= recognitionTime {
			r.seen[s.Self] = now.Add(-recognitionTime)
		}
	}
	r.together = together
}

// kept returns the acknowledged writes of a group that a replica has applied.
func (o *oracle) kept(g group) (writes []*write) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, w := range o.writes {
		if w.group == g && !w.acknowledged.IsZero() && o.exists(w) {
			writes = append(writes, w)
		}
	}
	slices.SortFunc(writes, func(a, b *write) int { return a.acknowledged.Compare(b.acknowledged) })
	return writes
}

// checkWrites checks that all members that serve have all acknowledged writes, unless an exception applies.
func (o *oracle) checkWrites() {
	o.observe()
	members := filter(o.hosts, (*host).isMember)
	for _, g := range allGroups {
		serving := filter(members, func(h *host) bool { return h.status(g).Online })
		if len(serving) == 0 && o.waitsForRemnant(g) {
			o.outcomes[yieldsToRemnant] = true
		} else if len(serving) == 0 {
			o.outcomes[quorumDestroyed] = true
		}
		var lost []*write
		for _, w := range o.writes {
			if w.group != g || w.acknowledged.IsZero() {
				continue
			}
			switch everywhere := all(serving, func(h *host) bool { return o.attached[h].replicas[g].applied[w] }); {
			case everywhere && len(serving) > 0:
			case w.destroyed != "":
				o.outcomes[w.destroyed] = true
			case len(serving) == 0 && !w.erased: // it may be in a log that no member can apply
			case o.exists(w) && o.mayStayApart(g):
				o.outcomes[keptApart] = true
			case w.rolledBack:
				o.outcomes[lostToOldDisk] = true
			case o.exists(w) && o.hasSplitLogs(g):
				o.outcomes[splitByOldDisk] = true
			default:
				lost = append(lost, w)
			}
		}
		if len(lost) > 0 {
			slices.SortFunc(lost, func(a, b *write) int { return a.acknowledged.Compare(b.acknowledged) })
			first, last := lost[0], lost[len(lost)-1]
			keepers := filter(members, func(h *host) bool { return o.attached[h].replicas[g].applied[first] })
			o.Errorf("the %s has lost %d writes that it acknowledged from %s to %s; the first is %v, erased: %t, still on %v",
				g, len(lost), clock(first.acknowledged), clock(last.acknowledged), first.sale, first.erased, keepers)
		}
	}
	if len(o.outcomes) == 0 && !o.Failed() {
		o.outcomes[flawless] = true
	}
}
