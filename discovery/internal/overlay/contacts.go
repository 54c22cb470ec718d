package overlay

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/id"
)

// MaxContacts limits the total number of contacts with origin Found or Dialed.
const MaxContacts = 256

// maxAddrs limits the addresses of one contact. The oldest addresses are evicted first.
const maxAddrs = 32

// Origin is the source of a contact. If a contact has several origins, the highest value applies.
type Origin uint8

// The origins.
const (
	Found      Origin = iota + 1 // reported by the registry or a source; dropped after several failures
	Remembered                   // purged from the catalog; retried for days, see [Contacts.Remember]
	Dialed                       // passed to Dial by the program; retried indefinitely
	Bootstrap                    // configured at startup; retried indefinitely and never evicted
)

// connectedRetryDelay is the minimum delay between attempts to reach a missing contact while this node has neighbors.
// These attempts reunite two halves of a network that have purged each other during a partition.
const connectedRetryDelay = 60 * time.Second

// maxFoundFailures is the number of consecutive failures after which a Found contact is dropped.
const maxFoundFailures = 6

// String returns "found", "remembered", "dialled" or "bootstrap".
func (o Origin) String() string {
	switch o {
	case Found:
		return "found"
	case Remembered:
		return "remembered"
	case Dialed:
		return "dialled"
	case Bootstrap:
		return "bootstrap"
	default:
		return "none"
	}
}

// Contact is a peer that this node dials while the peer is missing from the catalog.
type Contact struct {
	Addr   id.PeerAddr
	Origin Origin
	// Member is true if a group expects the peer to return. See [Contacts.SetMembers].
	Member bool
	// Seen is the time of the last heartbeat of a remembered contact.
	Seen time.Time
	// Retry holds the failure count and the time of the next attempt while this node has no neighbors.
	Retry Retry
	// NextConnected is the time of the next attempt while this node has neighbors.
	NextConnected time.Time
	// Err is the error of the last attempt.
	Err error

	// LastResponse is the last time that the peer was reached or seen in the catalog. Zero means never.
	LastResponse time.Time
	LogThrottle

	inCatalog bool // the peer was in the catalog at the last call to Due
	departed  bool // the peer announced its departure
	busy      bool
	seq       int

	awaited  bool // see Await
	retryNow bool // EndBackoff was called during the attempt in flight
}

// MemberReason is the [Contact.Reason] of a contact that only a group expects.
const MemberReason = "member"

// Reason returns why the contact is dialed: its origin, or [MemberReason].
func (c *Contact) Reason() string {
	if c.Member && c.Origin <= Remembered {
		return MemberReason
	}
	return c.Origin.String()
}

// Next returns the earliest time of the next attempt.
func (c *Contact) Next(alone bool) time.Time {
	if alone {
		return c.Retry.At
	}
	return c.NextConnected
}

// Contacts schedules the dials to contacts. Contacts that are in the catalog are not dialed. It is not safe for
// concurrent use.
type Contacts struct {
	self    id.PeerID
	seekFor time.Duration
	rng     *rand.Rand
	list    map[id.PeerID]*Contact
	// members holds the expected members of each group.
	members map[id.ID][]id.PeerID
	// expectedBy holds the number of groups that expect each peer.
	expectedBy map[id.PeerID]int
	// numMissing is the number of contacts that were not in the catalog at the last call to Due.
	numMissing int
	// reached holds the next result of TakeReached.
	reached []Contact
	seq     int
}

// NewContacts returns an empty list. Remembered contacts are dropped after they have been silent for seekFor.
func NewContacts(self id.PeerID, seekFor time.Duration, rng *rand.Rand) *Contacts {
	return &Contacts{
		self:       self,
		seekFor:    seekFor,
		rng:        rng,
		list:       make(map[id.PeerID]*Contact),
		members:    make(map[id.ID][]id.PeerID),
		expectedBy: make(map[id.PeerID]int),
	}
}

// Add adds a contact, or adds addresses to an existing contact. A new contact or a new address makes it due
// immediately.
func (c *Contacts) Add(addr id.PeerAddr, from Origin) {
	k := c.list[addr.ID]
	if k == nil {
		if from != Bootstrap && c.count(Found)+c.count(Dialed) >= MaxContacts && !c.evict() {
			return
		}
		k = c.put(addr.ID)
	}
	k.Origin = max(k.Origin, from)
	k.addAddrs(addr.Addrs)
}

func (c *Contacts) put(p id.PeerID) *Contact {
	c.seq++
	k := &Contact{Addr: id.PeerAddr{ID: p}, seq: c.seq}
	c.list[p] = k
	return k
}

// addAddrs adds addresses. A new address makes the contact due immediately.
func (c *Contact) addAddrs(addrs []string) {
	for _, a := range addrs {
		if !slices.Contains(c.Addr.Addrs, a) {
			c.Addr.Addrs = append(slices.Clone(c.Addr.Addrs), a)
			c.resetBackoff()
		}
	}
	if extra := len(c.Addr.Addrs) - maxAddrs; extra > 0 {
		c.Addr.Addrs = c.Addr.Addrs[extra:]
	}
}

func (c *Contact) resetBackoff() { c.Retry, c.NextConnected = Retry{}, time.Time{} }

// count returns the number of contacts with the origin.
func (c *Contacts) count(of Origin) (n int) {
	for _, k := range c.list {
		if k.Origin == of {
			n++
		}
	}
	return n
}

// evict removes the oldest Found contact or, if there is none, the oldest Dialed contact. It skips members and contacts
// that are being dialed, and reports whether it removed a contact.
func (c *Contacts) evict() bool {
	var first *Contact
	for _, k := range c.list {
		if k.Origin != Found && k.Origin != Dialed || k.Member || k.busy {
			continue
		}
		if first == nil || cmp.Or(cmp.Compare(k.Origin, first.Origin), cmp.Compare(k.seq, first.seq)) < 0 {
			first = k
		}
	}
	if first == nil {
		return false
	}
	delete(c.list, first.Addr.ID)
	return true
}

// Due returns the contacts to dial now and the time of the next call. It keeps at most max attempts in flight. The
// caller must report each attempt with Done.
func (c *Contacts) Due(now time.Time, known func(id.PeerID) bool, alone bool, max int) (due []id.PeerAddr, next time.Time) {
	waiting := make([]*Contact, 0, len(c.list))
	c.numMissing = 0
	rememberedDials := 0
	for p, k := range c.list {
		switch {
		case k.busy:
			max--
			if !known(p) {
				c.numMissing++
			}
			if k.onlyRemembered() {
				rememberedDials++
			}
		case known(p):
			k.resetBackoff()
			k.Err, k.departed, k.LastResponse, k.awaited = nil, false, now, false
			k.reset()
			if !k.inCatalog {
				k.inCatalog = true
				if k.Origin == Bootstrap {
					c.reached = append(c.reached, *k)
				}
			}
			if k.onlyRemembered() {
				delete(c.list, p)
			}
		case c.expired(k, now):
			delete(c.list, p)
		default:
			k.inCatalog = false
			waiting = append(waiting, k)
		}
	}
	slices.SortFunc(waiting, func(a, b *Contact) int {
		if a.awaited != b.awaited {
			if a.awaited {
				return -1
			}
			return 1
		}
		return cmp.Or(a.Next(alone).Compare(b.Next(alone)), cmp.Compare(a.seq, b.seq))
	})
	c.numMissing += len(waiting)
	for _, k := range waiting {
		if at := k.Next(alone); now.Before(at) {
			next = earlier(next, at)
			continue
		}
		if k.onlyRemembered() {
			if rememberedDials >= maxRememberedDials {
				continue // Due is called again when an attempt finishes
			}
			rememberedDials++
		}
		if max > 0 {
			max--
			k.busy = true
			due = append(due, k.Addr)
		}
	}
	return due, next
}

// StartAttempt records an attempt that Due did not schedule. The caller must report its result with Done.
func (c *Contacts) StartAttempt(p id.PeerID) {
	if k := c.list[p]; k != nil {
		k.busy = true
	}
}

// Done records the result of an attempt. A Found contact is dropped after maxFoundFailures failures.
func (c *Contacts) Done(p id.PeerID, err error, now time.Time) {
	k := c.list[p]
	if k == nil {
		return
	}
	again := k.retryNow && err != nil
	k.busy, k.retryNow, k.awaited = false, false, k.awaited && again
	k.Err = err
	if err == nil {
		k.LastResponse = now
		k.Retry = Retry{At: now.Add(minBackoff)} // avoid a tight loop if the catalog rejected the entry
		k.NextConnected = k.Retry.At
		return
	}
	c.backOff(k, now)
	if again {
		c.EndBackoff(p)
	} else if k.Origin == Found && !k.Member && k.Retry.Fails >= maxFoundFailures {
		delete(c.list, p)
	}
}

// backOff schedules the next attempt after a failure.
func (c *Contacts) backOff(k *Contact, now time.Time) {
	fails := k.Retry.Fails
	k.Retry = k.Retry.Next(now, c.rng)
	switch {
	case k.Member, k.Origin == Bootstrap: // a group may be waiting for the peer, or the peer may know no other node
		k.NextConnected = k.Retry.At
	case k.Origin == Remembered:
		k.Retry.At = now.Add(backoffDelay(minBackoff, maxRememberedBackoffAlone, fails, c.rng))
		k.NextConnected = now.Add(backoffDelay(connectedRetryDelay, maxRememberedBackoff, fails, c.rng))
	default:
		k.NextConnected = k.Retry.At.Add(connectedRetryDelay)
	}
}

// ShouldLog reports whether to log a failed attempt; see [LogThrottle]. Only failures of bootstrap contacts are logged.
func (c *Contacts) ShouldLog(p id.PeerID, reason string, now time.Time) bool {
	k := c.list[p]
	return k != nil && k.Origin == Bootstrap && k.allow(reason, now)
}

// TakeReached returns the bootstrap contacts that have entered the catalog since the last call.
func (c *Contacts) TakeReached() []Contact {
	out := c.reached
	c.reached = nil
	return out
}

// ResetBackoff makes a contact due immediately and clears its failure count.
func (c *Contacts) ResetBackoff(p id.PeerID) {
	if k := c.list[p]; k != nil {
		k.resetBackoff()
	}
}

// EndBackoff makes a contact due immediately. Unlike ResetBackoff, it keeps the failure count. If an attempt is in
// flight and fails, the next attempt follows immediately, because the failed attempt may have lacked the latest
// address.
func (c *Contacts) EndBackoff(p id.PeerID) {
	if k := c.list[p]; k != nil {
		k.Retry.At, k.NextConnected, k.retryNow = time.Time{}, time.Time{}, k.busy
	}
}

// Connected ends the backoff of a contact that has connected. It does not affect an attempt in flight, which uses the
// connection.
func (c *Contacts) Connected(p id.PeerID) {
	if k := c.list[p]; k != nil && !k.busy && k.Retry.Fails > 0 {
		c.EndBackoff(p)
	}
}

// EndBackoffs calls EndBackoff for all contacts whose last attempt has failed.
func (c *Contacts) EndBackoffs() {
	for p, k := range c.list {
		if k.Retry.Fails > 0 {
			c.EndBackoff(p)
		}
	}
}

// Await marks a contact until its pending attempt has finished, or until Due finds it in the catalog. Due returns
// marked contacts first.
func (c *Contacts) Await(p id.PeerID) {
	if k := c.list[p]; k != nil {
		k.awaited = true
	}
}

// Awaited returns the contacts marked by Await, sorted by ID.
func (c *Contacts) Awaited() (out []id.PeerID) {
	for p, k := range c.list {
		if k.awaited {
			out = append(out, p)
		}
	}
	slices.SortFunc(out, id.PeerID.Compare)
	return out
}

// All returns the contacts in the order in which they were added.
func (c *Contacts) All() []Contact {
	out := make([]Contact, 0, len(c.list))
	for _, k := range c.list {
		out = append(out, *k)
	}
	slices.SortFunc(out, func(a, b Contact) int { return cmp.Compare(a.seq, b.seq) })
	return out
}
