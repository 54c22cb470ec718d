package overlay

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/id"
)

// Pauses between looks at an address.
const (
	lookAgain  = 60 * time.Second // that leads to known peers only: a name may stand for others meanwhile
	lookMax    = 20 * time.Second // where a peer is missing, however long that lasts: who comes there may know of no other node
	checkAgain = 20 * time.Second // where a known peer has answered whose signs of life do not arrive in time
	checkTick  = 5 * time.Second  // after which signs of life may be overdue
)

// Address is where peers are said to be, without their identities: host:port, a DNS name or a multiaddr. It is tried on
// and on.
type Address struct {
	Text  string
	Spots []Spot // where it leads, as of the last look
	Err   error  // of looking up the name
	Retry Retry
	Complaint

	busy    bool
	settled bool      // at the last Due all its peers were present
	greeted bool      // and none was absent since, so that Met has had it
	looked  time.Time // end of the last look
}

// Spot is one machine that an address leads to.
type Spot struct {
	Addrs    []string
	Peer     id.PeerID // who answered last, this node perhaps; zero: none ever did that is on this network
	Answered time.Time // when that was, or when the peer was last in the catalog
	Refused  id.PeerID // who answered the last attempt and is not on this network with this node; zero: there was no answer
	Checked  time.Time // when it was last asked who is there, and answered
	Err      error     // of the last attempt
}

// Relevant returns the spots that count. A name often stands for one machine with an IPv4 and an IPv6 address, of which
// one leads nowhere; so a family in which nothing ever answered does not count where another has an answer.
func (a *Address) Relevant() []Spot {
	family := func(s Spot) string {
		if len(s.Addrs) == 0 {
			return ""
		}
		return strings.SplitN(s.Addrs[0], "/", 3)[1]
	}
	answers := make(map[string]bool)
	for _, s := range a.Spots {
		if !s.Answered.IsZero() {
			answers[family(s)] = true
		}
	}
	if len(answers) == 0 {
		return a.Spots
	}
	return slices.DeleteFunc(slices.Clone(a.Spots), func(s Spot) bool { return !answers[family(s)] })
}

// Failure returns why the address does not lead to peers of this network only, nil if it does.
func (a *Address) Failure() error {
	var all failures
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

// failures are why several machines behind one name were not reached.
type failures []error

// failuresShown is how many of them a text names.
const failuresShown = 3

func (f failures) Error() string {
	var texts []string
	for _, err := range f {
		if len(texts) == failuresShown {
			texts = append(texts, fmt.Sprintf("and %d more", len(f)-failuresShown))
			break
		}
		texts = append(texts, err.Error())
	}
	return strings.Join(texts, "; ")
}

func (f failures) Unwrap() []error { return f }

// Next returns the time before which there is no look.
func (a *Address) Next() time.Time {
	if a.settled {
		return a.looked.Add(lookAgain)
	}
	return a.Retry.At
}

// Addresses is the list of addresses that a node was given.
type Addresses struct {
	self id.PeerID
	rng  *rand.Rand
	list []*Address
	met  []Address
}

// NewAddresses returns the list of these addresses.
func NewAddresses(self id.PeerID, rng *rand.Rand, texts []string) *Addresses {
	a := &Addresses{self: self, rng: rng}
	for _, text := range texts {
		if a.get(text) == nil {
			a.list = append(a.list, &Address{Text: text})
		}
	}
	return a
}

func (a *Addresses) get(text string) *Address {
	if i := slices.IndexFunc(a.list, func(k *Address) bool { return k.Text == text }); i >= 0 {
		return a.list[i]
	}
	return nil
}

// Presence says what this node knows of a peer.
type Presence uint8

// The presences.
const (
	Absent  Presence = iota // not in the catalog, or lost
	Quiet                   // its signs of life are overdue: its process may have ended
	Present                 // connected, or heard of in time
)

// Due returns the addresses to look at now, at most max of them under way at a time, and when to ask again.
func (a *Addresses) Due(now time.Time, of func(id.PeerID) Presence, alone bool, max int) (due []Address, next time.Time) {
	for _, k := range a.list {
		if k.busy {
			max--
			continue
		}
		was := k.settled
		least := k.least(now, a.self, of, alone)
		k.settled = least == Present
		if was && !k.settled {
			k.Retry = Retry{}
		}
		if k.settled && !k.greeted {
			k.reached()
			a.met = append(a.met, k.copy())
		}
		k.greeted = least != Absent && (k.greeted || k.settled)
		if at := k.Next(); now.Before(at) {
			if k.settled {
				at = earlier(at, now.Add(checkTick))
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

// least records the peers that are present, and returns how sure it is that all are that the address leads to. That
// this node itself is there says little while it is alone: behind one address there may be others at another time.
func (a *Address) least(now time.Time, self id.PeerID, of func(id.PeerID) Presence, alone bool) Presence {
	for i := range a.Spots {
		if s := &a.Spots[i]; s.Peer != self && of(s.Peer) == Present {
			s.Answered, s.Err = now, nil
		}
	}
	relevant := a.Relevant()
	if len(relevant) == 0 {
		return Absent
	}
	least := Present
	for _, s := range relevant {
		is := of(s.Peer)
		if s.Peer == self && !alone {
			is = Present
		}
		switch {
		case is == Present, is == Quiet && s.Err == nil && now.Sub(s.Checked) < checkAgain:
		case is == Quiet:
			least = min(least, Quiet)
		default:
			return Absent
		}
	}
	return least
}

// Done records a look. Without spots the earlier ones stand.
func (a *Addresses) Done(text string, spots []Spot, err error, now time.Time) Address {
	k := a.get(text)
	k.busy, k.looked, k.Err = false, now, err
	for i := range spots {
		s := &spots[i]
		if at := k.spot(s.Addrs); at != nil && s.Err != nil {
			s.Peer = at.Peer // learned meanwhile, perhaps
		}
	}
	if len(spots) > 0 {
		k.Spots = spots
	}
	if k.Failure() == nil && !k.Own(a.self) {
		k.Retry = Retry{At: now.Add(retryMin)} // should be in the catalog; if it was refused, not at once again
	} else {
		k.Retry = Retry{Fails: k.Retry.Fails + 1, At: now.Add(pause(retryMin, lookMax, k.Retry.Fails, a.rng))}
	}
	return k.copy()
}

// Learn records the latest entry of a peer: it is where it says, also if it cannot be dialled there now.
func (a *Addresses) Learn(addr id.PeerAddr) {
	for _, k := range a.list {
		for i := range k.Spots {
			if s := &k.Spots[i]; slices.ContainsFunc(s.Addrs, func(o string) bool { return slices.Contains(addr.Addrs, o) }) {
				s.Peer = addr.ID
			}
		}
	}
}

func (a *Address) spot(addrs []string) *Spot {
	if i := slices.IndexFunc(a.Spots, func(s Spot) bool { return slices.Equal(s.Addrs, addrs) }); i >= 0 {
		return &a.Spots[i]
	}
	return nil
}

// Tell reports whether to log that an address was not reached, see [Complaint].
func (a *Addresses) Tell(text, reason string, now time.Time) bool {
	k := a.get(text)
	k.unnamed = k.Err != nil
	return k.tell(reason, now)
}

// Own reports whether only the node itself is at the address.
func (a *Address) Own(self id.PeerID) bool {
	relevant := a.Relevant()
	return len(relevant) > 0 && !slices.ContainsFunc(relevant, func(s Spot) bool { return s.Peer != self })
}

func (a *Address) copy() Address {
	out := *a
	out.Spots = slices.Clone(a.Spots)
	return out
}

// Met returns the addresses whose peers all came into the catalog since the last call.
func (a *Addresses) Met() []Address {
	out := a.met
	a.met = nil
	return out
}

// Sought returns how many addresses lead to peers that are not in the catalog.
func (a *Addresses) Sought() (n int) {
	for _, k := range a.list {
		if !k.settled && !k.Own(a.self) {
			n++
		}
	}
	return n
}

// Untried returns the addresses whose first look has not ended.
func (a *Addresses) Untried() (out []string) {
	for _, k := range a.list {
		if k.looked.IsZero() {
			out = append(out, k.Text)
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
