package overlay

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/id"
)

// MaxContacts bounds how many found and dialled contacts are kept.
const MaxContacts = 256

// maxAddrs bounds the addresses of one contact; the oldest go first.
const maxAddrs = 32

// Origin says where a contact comes from. A later one outranks an earlier one.
type Origin uint8

// The origins.
const (
	Found      Origin = iota + 1 // given up after several failures
	Remembered                   // was in the catalog and did not leave: tried for days, see [Contacts.Remember]
	Dialled                      // by the program: tried on and on
	Bootstrap                    // the node was opened with it: tried on and on, never forgotten
)

// retryInCompany is the least pause between attempts to reach a missing contact while there are neighbours. It lets two
// halves of a network that were apart for so long that they forgot each other find together again.
const retryInCompany = 60 * time.Second

// giveUpAfter is how many failures in a row end the attempts to reach a contact that was only found, not given.
const giveUpAfter = 6

// String returns found, remembered, dialled or bootstrap.
func (o Origin) String() string {
	switch o {
	case Found:
		return "found"
	case Remembered:
		return "remembered"
	case Dialled:
		return "dialled"
	case Bootstrap:
		return "bootstrap"
	default:
		return "none"
	}
}

// Contact is a peer that this node tries to reach while it is not in the catalog.
type Contact struct {
	Addr   id.PeerAddr
	Origin Origin
	Member bool      // a group of this node expects it back, see [Contacts.SetMembers]
	Seen   time.Time // last sign of life of a remembered contact
	Retry  Retry     // At: the next attempt while this node has no neighbour
	Calm   time.Time // the next attempt while it has neighbours
	Err    error     // of the last attempt

	Answered time.Time // when it was last reached, or found in the catalog; zero: never
	Complaint

	met  bool // at the last Due it was in the catalog
	left bool // it said goodbye
	busy bool
	seq  int

	awaited bool // see Await
	again   bool // EndBackoff was called during the attempt in flight
}

// Why returns the reason to reach the contact: its origin, or member.
func (k *Contact) Why() string {
	if k.Member && k.Origin <= Remembered {
		return "member"
	}
	return k.Origin.String()
}

// Next returns the time before which there is no attempt.
func (k *Contact) Next(alone bool) time.Time {
	if alone {
		return k.Retry.At
	}
	return k.Calm
}

// Contacts is the list of contacts. A contact that is in the catalog is left alone.
type Contacts struct {
	self    id.PeerID
	seekFor time.Duration
	rng     *rand.Rand
	list    map[id.PeerID]*Contact
	members map[id.ID][]id.PeerID // by group
	sought  int                   // contacts that were not in the catalog at the last Due
	met     []Contact             // see Met
	seq     int
}

// NewContacts returns an empty list. Contacts that are remembered are given up once they have been silent for seekFor.
func NewContacts(self id.PeerID, seekFor time.Duration, rng *rand.Rand) *Contacts {
	return &Contacts{
		self:    self,
		seekFor: seekFor,
		rng:     rng,
		list:    make(map[id.PeerID]*Contact),
		members: make(map[id.ID][]id.PeerID),
	}
}

// Add adds a contact, or addresses to one. It is due at once if that brought anything new.
func (c *Contacts) Add(addr id.PeerAddr, from Origin) {
	k := c.list[addr.ID]
	if k == nil {
		if from != Bootstrap && c.count(Found)+c.count(Dialled) >= MaxContacts && !c.forget() {
			return
		}
		k = c.put(addr.ID)
	}
	k.Origin = max(k.Origin, from)
	k.learn(addr.Addrs)
}

func (c *Contacts) put(p id.PeerID) *Contact {
	c.seq++
	k := &Contact{Addr: id.PeerAddr{ID: p}, seq: c.seq}
	c.list[p] = k
	return k
}

// learn adds addresses. The contact is due at once if one of them is new.
func (k *Contact) learn(addrs []string) {
	for _, a := range addrs {
		if !slices.Contains(k.Addr.Addrs, a) {
			k.Addr.Addrs = append(slices.Clone(k.Addr.Addrs), a)
			k.hurry()
		}
	}
	if extra := len(k.Addr.Addrs) - maxAddrs; extra > 0 {
		k.Addr.Addrs = k.Addr.Addrs[extra:]
	}
}

func (k *Contact) hurry() { k.Retry, k.Calm = Retry{}, time.Time{} }

// count returns how many contacts are of the origin.
func (c *Contacts) count(of Origin) (n int) {
	for _, k := range c.list {
		if k.Origin == of {
			n++
		}
	}
	return n
}

// forget makes room: it forgets the found or dialled contact, found ones first, that was added first and is not being
// dialled.
func (c *Contacts) forget() bool {
	var first *Contact
	for _, k := range c.list {
		if k.Origin != Found && k.Origin != Dialled || k.Member || k.busy {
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

// Due returns the contacts to try now, at most max of them under way at a time, and when to ask again.
func (c *Contacts) Due(now time.Time, known func(id.PeerID) bool, alone bool, max int) (due []id.PeerAddr, next time.Time) {
	waiting := make([]*Contact, 0, len(c.list))
	c.sought = 0
	seeking := 0
	for p, k := range c.list {
		switch {
		case k.busy:
			max--
			if !known(p) {
				c.sought++
			}
			if k.onlyRemembered() {
				seeking++
			}
		case known(p):
			k.hurry()
			k.Err, k.left, k.Answered, k.awaited = nil, false, now, false
			k.reached()
			if !k.met {
				k.met = true
				if k.Origin == Bootstrap {
					c.met = append(c.met, *k)
				}
			}
			if k.onlyRemembered() {
				delete(c.list, p)
			}
		case c.outlived(k, now):
			delete(c.list, p)
		default:
			k.met = false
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
	c.sought += len(waiting)
	for _, k := range waiting {
		if at := k.Next(alone); now.Before(at) {
			next = earlier(next, at)
			continue
		}
		if k.onlyRemembered() {
			if seeking >= seekAtOnce {
				continue // the end of an attempt asks again
			}
			seeking++
		}
		if max > 0 {
			max--
			k.busy = true
			due = append(due, k.Addr)
		}
	}
	return due, next
}

// Claim records an attempt that did not come from Due. It ends with Done, as any other.
func (c *Contacts) Claim(p id.PeerID) {
	if k := c.list[p]; k != nil {
		k.busy = true
	}
}

// Done records how an attempt ended. A contact that was only found is forgotten after several failures.
func (c *Contacts) Done(p id.PeerID, err error, now time.Time) {
	k := c.list[p]
	if k == nil {
		return
	}
	again := k.again && err != nil
	k.busy, k.again, k.awaited = false, false, k.awaited && again
	k.Err = err
	if err == nil {
		k.Answered = now
		k.Retry = Retry{At: now.Add(retryMin)} // should be in the catalog; if it was refused, not at once again
		k.Calm = k.Retry.At
		return
	}
	c.postpone(k, now)
	if again {
		c.EndBackoff(p)
	} else if k.Origin == Found && !k.Member && k.Retry.Fails >= giveUpAfter {
		delete(c.list, p)
	}
}

// postpone sets the next attempt after a failure.
func (c *Contacts) postpone(k *Contact, now time.Time) {
	fails := k.Retry.Fails
	k.Retry = k.Retry.Next(now, c.rng)
	switch {
	case k.Member, k.Origin == Bootstrap: // a group may be waiting for it, or it may know of no other node
		k.Calm = k.Retry.At
	case k.Origin == Remembered:
		k.Retry.At = now.Add(pause(retryMin, seekAlone, fails, c.rng))
		k.Calm = now.Add(pause(retryInCompany, seekInCompany, fails, c.rng))
	default:
		k.Calm = k.Retry.At.Add(retryInCompany)
	}
}

// Tell reports whether to log that a contact was not reached, see [Complaint]. Only those that the node was opened with
// are.
func (c *Contacts) Tell(p id.PeerID, reason string, now time.Time) bool {
	k := c.list[p]
	return k != nil && k.Origin == Bootstrap && k.tell(reason, now)
}

// Met returns the contacts that the node was opened with and that came into the catalog since the last call.
func (c *Contacts) Met() []Contact {
	out := c.met
	c.met = nil
	return out
}

// Hurry makes a contact due at once: an address was learned elsewhere.
func (c *Contacts) Hurry(p id.PeerID) {
	if k := c.list[p]; k != nil {
		k.hurry()
	}
}

// EndBackoff makes a contact due at once. Unlike Hurry it keeps the count of failures. If an attempt is in flight and
// fails, the next one follows at once, because the failed one may not have had the latest address.
func (c *Contacts) EndBackoff(p id.PeerID) {
	if k := c.list[p]; k != nil {
		k.Retry.At, k.Calm, k.again = time.Time{}, time.Time{}, k.busy
	}
}

// Await marks a contact until the attempt that is due or in flight has ended, or until Due finds it in the catalog. Due returns such contacts
// first.
func (c *Contacts) Await(p id.PeerID) {
	if k := c.list[p]; k != nil {
		k.awaited = true
	}
}

// Awaited returns the contacts that are marked by Await, ordered by id.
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
