package overlay

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/id"
)

// Intervals between checks of a seed address.
const (
	// resolveInterval applies if all peers behind the address are known. A DNS name may gain new hosts in the meantime.
	resolveInterval = 60 * time.Second
	// refreshInterval replaces resolveInterval for one check after [Addresses.Refresh].
	refreshInterval = 5 * time.Second
	// maxSeedBackoff is the maximum backoff while a peer is missing. It is short because a node that starts at the
	// address may know no other node.
	maxSeedBackoff = 20 * time.Second
	// maxLostSeedBackoff replaces maxSeedBackoff for an address that has stopped responding, while this node has no
	// neighbors. No event notifies such a node when the path has returned. It must reach restarted servers within their
	// bootstrap delay, because it may have the only copy of a group in memory.
	maxLostSeedBackoff = 2 * time.Second
	// overdueCheckInterval applies if a known peer responds but its heartbeats are overdue.
	overdueCheckInterval = 20 * time.Second
	// presencePollInterval is how often to test for overdue heartbeats.
	presencePollInterval = 5 * time.Second
)

// Address is a seed address without a peer identity: host:port, a DNS name or a multiaddr. It is retried indefinitely.
type Address struct {
	// Raw is the address as it was configured.
	Raw string
	// Targets holds the hosts that the address resolved to at the last check.
	Targets []Target
	// Err is the error of the last name resolution.
	Err   error
	Retry Retry
	LogThrottle

	busy      bool
	refresh   bool      // see Addresses.Refresh
	settled   bool      // all of its peers were present at the last call to Due
	reported  bool      // queued for TakeReached, and no peer has been absent since
	checkedAt time.Time // when the last check finished
}

// Target is one host that a seed address resolves to.
type Target struct {
	Addrs []string
	// Peer is the last node of this network that responded, possibly this node. It is zero if none ever did.
	Peer id.PeerID
	// LastResponse is the last time that Peer responded or was in the catalog.
	LastResponse time.Time
	// Rejected is the node that responded to the last attempt but failed the handshake. It is zero otherwise.
	Rejected id.PeerID
	// Checked is the time of the last successful check.
	Checked time.Time
	// Err is the error of the last attempt.
	Err error
}

// Relevant returns the targets whose failures matter. A name often resolves to the IPv4 and IPv6 addresses of one host,
// of which only one works. An address family that has never responded is therefore ignored if another family has
// responded.
func (a *Address) Relevant() []Target {
	responded := make(map[string]bool)
	for _, s := range a.Targets {
		if !s.LastResponse.IsZero() {
			responded[family(s)] = true
		}
	}
	if len(responded) == 0 {
		return a.Targets
	}
	return slices.DeleteFunc(slices.Clone(a.Targets), func(s Target) bool { return !responded[family(s)] })
}

// family returns the address family of a target, such as "ip4".
func family(s Target) string {
	if len(s.Addrs) == 0 {
		return ""
	}
	return strings.SplitN(s.Addrs[0], "/", 3)[1]
}

// Hosts returns one target for each host behind the address. A host may have an address in each family, so the result has only
// the relevant targets of the largest family. An unresolved address counts as one host.
func (a *Address) Hosts() []Target {
	hosts, byFamily := []Target{{}}, make(map[string][]Target)
	for i, s := range a.Relevant() {
		same := append(byFamily[family(s)], s)
		byFamily[family(s)] = same
		if i == 0 || len(same) > len(hosts) {
			hosts = same
		}
	}
	return hosts
}

// Failure returns the errors of name resolution and of all relevant targets, or nil if there are none.
func (a *Address) Failure() error {
	var all multiError
	if a.Err != nil {
		all = append(all, a.Err)
	}
	for _, s := range a.Relevant() {
		if s.Err != nil {
			all = append(all, s.Err)
		}
	}
	switch len(all) {
	case 0:
		return nil
	case 1:
		return all[0]
	default:
		return all
	}
}

// multiError combines the errors of several hosts behind one name.
type multiError []error

// maxErrorsShown limits the number of errors in the message of a multiError.
const maxErrorsShown = 3

func (e multiError) Error() string {
	var texts []string
	for _, err := range e {
		if len(texts) == maxErrorsShown {
			texts = append(texts, fmt.Sprintf("and %d more", len(e)-maxErrorsShown))
			break
		}
		texts = append(texts, err.Error())
	}
	return strings.Join(texts, "; ")
}

func (e multiError) Unwrap() []error { return e }

// Next returns the earliest time of the next check.
func (a *Address) Next() time.Time {
	switch {
	case !a.settled:
		return a.Retry.At
	case a.refresh:
		return a.checkedAt.Add(refreshInterval)
	default:
		return a.checkedAt.Add(resolveInterval)
	}
}

// Addresses schedules the checks of a node's seed addresses. It is not safe for concurrent use.
type Addresses struct {
	self    id.PeerID
	rng     *rand.Rand
	list    []*Address
	reached []Address
	alone   bool // the node had no neighbors at the last call to Due
}

// NewAddresses returns a list of the given seed addresses, without duplicates.
func NewAddresses(self id.PeerID, rng *rand.Rand, texts []string) *Addresses {
	a := &Addresses{self: self, rng: rng}
	for _, text := range texts {
		if a.get(text) == nil {
			a.list = append(a.list, &Address{Raw: text})
		}
	}
	return a
}

func (a *Addresses) get(text string) *Address {
	if i := slices.IndexFunc(a.list, func(k *Address) bool { return k.Raw == text }); i >= 0 {
		return a.list[i]
	}
	return nil
}

// Presence is the liveness of a peer as this node sees it.
type Presence uint8

// The values of Presence, in ascending order of confidence.
const (
	Absent  Presence = iota // not in the catalog, or lost
	Overdue                 // heartbeats are overdue, so the process may have exited
	Present                 // connected, or heartbeats arrive on time
)

// Due returns the addresses to check now and the time of the next call. It keeps at most max checks in flight. The
// caller must report each check with Done.
func (a *Addresses) Due(now time.Time, presence func(id.PeerID) Presence, alone bool, max int) (due []Address, next time.Time) {
	a.alone = alone
	for _, k := range a.list {
		if k.busy {
			max--
			continue
		}
		was := k.settled
		lowest := k.updatePresence(now, a.self, presence, alone)
		k.settled = lowest == Present
		if was && !k.settled {
			k.Retry = Retry{}
		}
		if k.settled && !k.reported {
			k.reset()
			a.reached = append(a.reached, k.copy())
		}
		k.reported = lowest != Absent && (k.reported || k.settled)
		if at := k.Next(); now.Before(at) {
			if k.settled {
				at = earlier(at, now.Add(presencePollInterval))
			}
			next = earlier(next, at)
		} else if max > 0 {
			max--
			k.busy = true
			due = append(due, k.copy())
		}
	}
	return due, next
}

// updatePresence refreshes the targets whose peers are present, and returns the lowest presence among the relevant
// targets. A target that is this node counts as absent while the node has no neighbors, because the same address may
// lead to other nodes at another time.
func (a *Address) updatePresence(now time.Time, self id.PeerID, presence func(id.PeerID) Presence, alone bool) Presence {
	for i := range a.Targets {
		if s := &a.Targets[i]; s.Peer != self && presence(s.Peer) == Present {
			s.LastResponse, s.Err = now, nil
		}
	}
	relevant := a.Relevant()
	if len(relevant) == 0 {
		return Absent
	}
	lowest := Present
	for _, s := range relevant {
		current := presence(s.Peer)
		if s.Peer == self && !alone {
			current = Present
		}
		switch {
		case current == Present, current == Overdue && s.Err == nil && now.Sub(s.Checked) < overdueCheckInterval:
		case current == Overdue:
			lowest = min(lowest, Overdue)
		default:
			return Absent
		}
	}
	return lowest
}

// Done records the result of a check. If targets is empty, the previous targets are kept.
func (a *Addresses) Done(text string, targets []Target, err error, now time.Time) Address {
	k := a.get(text)
	k.busy, k.refresh, k.checkedAt, k.Err = false, false, now, err
	for i := range targets {
		s := &targets[i]
		if at := k.target(s.Addrs); at != nil && s.Err != nil {
			s.Peer = at.Peer // Learn may have set it during the check
		}
	}
	if len(targets) > 0 {
		k.Targets = targets
	}
	if k.Failure() == nil && !k.IsSelf(a.self) {
		k.Retry = Retry{At: now.Add(minBackoff)} // avoid a tight loop if the catalog rejected the entry
	} else {
		k.Retry = Retry{Fails: k.Retry.Fails + 1, At: now.Add(backoffDelay(minBackoff, a.backoffLimit(k), k.Retry.Fails, a.rng))}
	}
	return k.copy()
}

// backoffLimit returns the maximum backoff of an address.
func (a *Addresses) backoffLimit(k *Address) time.Duration {
	lost := func(s Target) bool { return s.Err != nil && s.Rejected.IsZero() && !s.LastResponse.IsZero() }
	if a.alone && slices.ContainsFunc(k.Targets, lost) {
		return maxLostSeedBackoff
	}
	return maxSeedBackoff
}

// Connected ends the backoff of the addresses at which a peer that has connected last responded.
func (a *Addresses) Connected(p id.PeerID) {
	for _, k := range a.list {
		if slices.ContainsFunc(k.Targets, func(s Target) bool { return s.Peer == p }) {
			k.Retry = k.Retry.end()
		}
	}
}

// EndBackoffs makes all addresses due whose last check has failed. If a check is in flight and fails, the shortest backoff
// follows.
func (a *Addresses) EndBackoffs() {
	for _, k := range a.list {
		if k.busy {
			k.Retry = Retry{}
		} else {
			k.Retry = k.Retry.end()
		}
	}
}

// Refresh brings the next check of each address forward. It reports whether that changes the schedule.
func (a *Addresses) Refresh() (changed bool) {
	for _, k := range a.list {
		changed, k.refresh = changed || !k.refresh, true
	}
	return changed
}

// Learn assigns a peer to the targets that match the addresses in its entry, even if they cannot be dialed at the
// moment.
func (a *Addresses) Learn(addr id.PeerAddr) {
	for _, k := range a.list {
		for i := range k.Targets {
			if s := &k.Targets[i]; slices.ContainsFunc(s.Addrs, func(o string) bool { return slices.Contains(addr.Addrs, o) }) {
				s.Peer = addr.ID
			}
		}
	}
}

func (a *Address) target(addrs []string) *Target {
	if i := slices.IndexFunc(a.Targets, func(s Target) bool { return slices.Equal(s.Addrs, addrs) }); i >= 0 {
		return &a.Targets[i]
	}
	return nil
}

// ShouldLog reports whether to log a failed check; see [LogThrottle].
func (a *Addresses) ShouldLog(text, reason string, now time.Time) bool {
	k := a.get(text)
	k.unresolved = k.Err != nil
	return k.allow(reason, now)
}

// IsSelf reports whether the address leads only to this node.
func (a *Address) IsSelf(self id.PeerID) bool {
	relevant := a.Relevant()
	return len(relevant) > 0 && !slices.ContainsFunc(relevant, func(s Target) bool { return s.Peer != self })
}

func (a *Address) copy() Address {
	out := *a
	out.Targets = slices.Clone(a.Targets)
	return out
}

// TakeReached returns the addresses whose peers have all entered the catalog since the last call.
func (a *Addresses) TakeReached() []Address {
	out := a.reached
	a.reached = nil
	return out
}

// NumMissing returns the number of addresses with a peer that is missing from the catalog.
func (a *Addresses) NumMissing() (n int) {
	for _, k := range a.list {
		if !k.settled && !k.IsSelf(a.self) {
			n++
		}
	}
	return n
}

// Untried returns the addresses whose first check has not finished.
func (a *Addresses) Untried() (out []string) {
	for _, k := range a.list {
		if k.checkedAt.IsZero() {
			out = append(out, k.Raw)
		}
	}
	return out
}

// All returns the addresses in the order in which they were given.
func (a *Addresses) All() []Address {
	out := make([]Address, len(a.list))
	for i, k := range a.list {
		out[i] = k.copy()
	}
	return out
}
