package discovery

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/discovery/internal/overlay"
	"github.com/mosaik-go/mosaik/internal/humanize"
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/names"
	"github.com/mosaik-go/mosaik/internal/reason"
	"github.com/mosaik-go/mosaik/status"
)

// Status explains the state of discovery on a node.
type Status struct {
	Self       PeerAddr          // with the addresses at which others can reach this node now
	Reach      string            // in a sentence: whether others can reach this node, how, and if not, why
	Version    Version           // of this node's entry
	Peers      int               // in the catalog, without this node
	Lost       int               // known peers that this node cannot reach, see [Catalog.Lost]
	Tombstones int               // departed peers that are remembered
	Neighbours []NeighbourStatus // by peer id
	// Connections are this node's own, by peer id: to its neighbours, and to peers that anything else needs.
	Connections []ConnectionStatus
	AloneSince  time.Time       // zero while there is a neighbour
	Contacts    []ContactStatus // peers this node was told of, in that order
	LastSync    SyncStatus      // the latest comparison that this node began; At is zero before the first
	Announce    time.Duration   // mean pause between signs of life at the present size of the network
	// Refused counts what this node turned down, by reason: gone, outdated, foreign, full, held, conflict,
	// signature, violation, banned, overloaded.
	Refused map[string]uint64
	// RefusedBy counts what peers turned this node down for, by their close code's name.
	RefusedBy map[string]uint64
	// Strangers are the peers that show the id of this network and are refused, or refuse this node, because of another
	// network secret: the first 64 of those seen within the last minutes, in that order.
	Strangers []StrangerStatus
	Drift     *DriftStatus     // the latest peer whose clock differs too much; nil: none
	Duplicate *DuplicateStatus // another node with this identity; nil: none was noticed within the last minutes
	Registry  RegistryStatus   // the same-host registry
	Ways      []WayStatus      // other ways to find peers by the network's name; empty with mosaik.Host
	// Unreachable are the addresses that these ways have found and at which no node was reached: the latest 64 that were
	// dialed within the last minutes, oldest first.
	Unreachable []UnreachableStatus

	names    *names.Table
	secluded bool // others cannot reach this node, and need to
	isolated bool // Unreachable is not empty, and the node knows no peer on another host
}

// NeighbourStatus is a link to a neighbour.
type NeighbourStatus struct {
	Peer    PeerID
	Dialled bool      // by this node
	Since   time.Time // when the link came up
	Waiting int       // bytes that are queued for the neighbour
}

// ConnectionStatus is the connection in use to a peer.
type ConnectionStatus struct {
	Peer      PeerID
	Transport string // "tcp" or "quic"; "sim" on a simulated network
	Dialled   bool   // by this node
	Since     time.Time
	Relay     PeerID // the peer through which the connection leads; zero: it is direct
}

// ContactStatus is a peer that this node was told of.
type ContactStatus struct {
	// Address is how the node was told of the contact, if that was an address and not a peer's identity. One DNS name can
	// stand for several contacts.
	Address string
	Addr    PeerAddr // the addresses that are tried; without an id until the peer there is known
	Own     bool     // it is this node
	Origin  string   // bootstrap, dialled, found, remembered or member; see docs/network.md
	Known   bool     // it is in the catalog
	// Answered is when this node last reached the peer or had it in its catalog. Zero means never: if the contact was
	// given to the node, the two may be parts of one network that have not met.
	Answered time.Time
	Seen     time.Time // last sign of life of a remembered peer
	Fails    int       // attempts in a row that came to nothing
	Next     time.Time // no attempt before this; zero: as soon as it is needed
	Err      error     // of the last attempt
}

// Name returns the address that the node was told, or the beginning of the peer's id.
func (c *ContactStatus) Name() string { return cmp.Or(c.Address, c.Addr.ID.Short()) }

// SyncStatus is a comparison of catalogs.
type SyncStatus struct {
	Peer           PeerID
	At             time.Time // when it began
	Took           time.Duration
	Sent, Received int   // updates
	Err            error // nil: both catalogs show what the other had
}

// StrangerStatus is a peer of this network with another network secret.
type StrangerStatus struct {
	Peer        PeerID
	Since, Last time.Time // of the first refusal and the latest
	Times       int
}

// DriftStatus is a peer's clock that differs from this node's by more than MaxClockDrift. One of the two is wrong.
// Nothing but the expiry of tickets depends on it.
type DriftStatus struct {
	Peer  PeerID
	Off   time.Duration // by how much
	Ahead bool          // the peer's clock is ahead of this node's
	At    time.Time     // when it was noticed
}

// DuplicateStatus is another node that uses this node's identity.
type DuplicateStatus struct {
	Start time.Time // when that node was opened, by its clock; zero if that is not known
	At    time.Time // when it was last noticed
	Times int       // how often
}

// RegistryStatus is the same-host registry as this node uses it.
type RegistryStatus struct {
	Dirs []string // empty: this node was told not to use it
	Err  error    // why none of them can be used
}

// Status returns the present state.
func (d *Discovery) Status() Status {
	c := d.Catalog()
	out := Status{
		names:    d.env.Names,
		Self:     d.host.Addr(),
		Version:  c.Local().Version(),
		Peers:    c.Len(),
		Registry: d.registry.status(),
		Ways:     waysOf(d.sources),

		Strangers: d.estranged.status(time.Now()),
	}
	d.describeUnreachable(&out, c)
	outlook := d.host.Outlook()
	out.Reach = describeOutlook(outlook, d.env.Names)
	out.secluded = outlook.Known && !outlook.Open && len(outlook.Relays) == 0 && !d.env.Transient
	for _, c := range d.host.Connections() {
		out.Connections = append(out.Connections, ConnectionStatus(c))
	}
	s := d.store
	s.mu.Lock()
	out.Tombstones = s.core.Departures()
	out.Lost = s.core.Losses()
	out.Announce = d.cfg.announceEvery(s.core.Len())
	out.Refused = maps.Clone(s.refused)
	out.RefusedBy = maps.Clone(s.refusedByPeers)
	out.Drift = s.drift
	out.Duplicate = s.duplicateLocked()
	s.mu.Unlock()

	d.syncs.mu.Lock()
	out.LastSync = d.syncs.last
	d.syncs.mu.Unlock()

	h := d.neighbours
	h.mu.Lock()
	defer h.mu.Unlock()
	out.AloneSince, _ = h.core.Alone()
	for p, n := range h.links {
		l, _ := h.core.Get(p)
		out.Neighbours = append(out.Neighbours, NeighbourStatus{p, l.Dialled, l.Since, n.w.Waiting()})
	}
	slices.SortFunc(out.Neighbours, func(a, b NeighbourStatus) int { return a.Peer.Compare(b.Peer) })
	out.Contacts = h.contactStatus()
	return out
}

// Unanswered returns the contacts that the node was opened with and that were never on the network together with it, as
// far as it knows. Package groups founds no group while there are any.
func (d *Discovery) Unanswered() []ContactStatus {
	d.neighbours.mu.Lock()
	defer d.neighbours.mu.Unlock()
	return slices.DeleteFunc(d.neighbours.contactStatus(), func(c ContactStatus) bool {
		return c.Origin != overlay.Bootstrap.String() || c.Known || c.Own || !c.Answered.IsZero()
	})
}

// contactStatus returns the contacts. The caller holds the mutex.
func (h *neighbours) contactStatus() (out []ContactStatus) {
	_, alone := h.core.Alone()
	for _, a := range h.addresses.All() {
		c := ContactStatus{Address: a.Text, Origin: overlay.Bootstrap.String(), Fails: a.Retry.Fails, Next: a.Next(), Err: a.Err}
		for _, s := range a.Relevant() {
			c := c
			c.Addr, c.Answered = PeerAddr{ID: cmp.Or(s.Refused, s.Peer), Addrs: s.Addrs}, s.Answered
			c.Own = s.Peer == h.d.self
			c.Known = !c.Own && !s.Peer.IsZero() && h.d.store.known(s.Peer)
			if s.Err != nil {
				c.Err = s.Err
			}
			out = append(out, c)
		}
		if len(a.Spots) == 0 {
			out = append(out, c)
		}
	}
	for _, k := range h.contacts.All() {
		out = append(out, ContactStatus{
			Addr: k.Addr, Origin: k.Why(), Known: h.d.store.known(k.Addr.ID), Answered: k.Answered, Seen: k.Seen,
			Fails: k.Retry.Fails, Next: k.Next(alone), Err: k.Err,
		})
	}
	return out
}

// String explains the status in a few lines.
func (s Status) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s, %s\n", humanize.Count(s.Peers, "peer"), humanize.Count(len(s.Neighbours), "neighbour"))
	over := make(map[string]int)
	for _, c := range s.Connections {
		over[c.Transport]++
	}
	for _, transport := range slices.Sorted(maps.Keys(over)) {
		fmt.Fprintf(&b, "%s over %s\n", humanize.Count(over[transport], "connection"), transport)
	}
	if !s.AloneSince.IsZero() {
		fmt.Fprintf(&b, "no neighbour since %s\n", s.AloneSince.Format(time.TimeOnly))
	}
	if s.Lost > 0 {
		fmt.Fprintf(&b, "%s cannot be reached\n", humanize.Count(s.Lost, "known peer"))
	}
	for _, note := range s.Notes() {
		b.WriteString(note)
		b.WriteByte('\n')
	}
	for _, list := range []struct {
		what   string
		counts map[string]uint64
	}{{"refused here", s.Refused}, {"refused by peers", s.RefusedBy}} {
		for _, reason := range slices.Sorted(maps.Keys(list.counts)) {
			fmt.Fprintf(&b, "%s: %s %d\n", list.what, reason, list.counts[reason])
		}
	}
	return b.String()
}

// foundFails is from how many failures on a peer of the same-host registry is worth a note. Processes that were killed
// stay there for a moment.
const foundFails = 3

// noAddressNote is for a node that listens on all interfaces of a machine that does not tell which it has.
const noAddressNote = "the addresses of this host are unknown, so other nodes cannot dial this node: set an address with mosaik.WithAdvertise"

// departs reports whether a comparison ended because the peer left in order.
func departs(err error) bool {
	code := link.CodeOf(err)
	return code == link.CodeShutdown || code == link.CodeDeparted
}

// Notes says what is wrong or may keep peers away, one sentence each.
func (s Status) Notes() []string { return s.notes().Texts() }

// NoteCodes returns the status code of each note, in the order of [Status.Notes].
func (s Status) NoteCodes() []status.Code { return s.notes().Codes() }

func (s Status) notes() (out reason.List) {
	var silent []ContactStatus
	for _, c := range s.Contacts {
		switch {
		case c.Known || c.Own || c.Err == nil:
		case link.CodeOf(c.Err) == link.CodeBadProof: // has a note of its own, see Strangers
		case c.Origin == overlay.Found.String() && c.Fails < foundFails:
		case c.Origin == overlay.Remembered.String():
			silent = append(silent, c)
		case !c.Answered.IsZero() && s.Peers > 0 && c.Refusal() == "": // it was there, and those that miss it report it
		default:
			c.Address = cmp.Or(c.Address, s.names.Describe(c.Addr.ID))
			if r := c.problem(); !slices.Contains(out, r) {
				out = append(out, r)
			}
		}
	}
	if len(silent) > 0 && s.Peers == 0 { // a node in company does without them: they may have been replaced
		c := silent[0]
		out.Addf(status.CodeAlone, "no heartbeat from %s, such as %s, last seen %s",
			humanize.Count(len(silent), "peer"), s.names.Describe(c.Addr.ID), humanize.Moment(c.Seen))
	}
	out = append(out, s.unreachableNotes()...)
	if len(s.Strangers) > 0 {
		x := slices.MaxFunc(s.Strangers, func(a, b StrangerStatus) int { return a.Last.Compare(b.Last) })
		out.Addf(status.CodeSecretMismatch, "%s; the latest was %s at %s", strangersNote(len(s.Strangers)), s.names.Describe(x.Peer), humanize.Moment(x.Last))
	}
	if s.Drift != nil {
		side := "behind"
		if s.Drift.Ahead {
			side = "ahead of"
		}
		out.Addf(status.CodeClockSkew, "the clock of peer %s is %s %s this node's", s.names.Describe(s.Drift.Peer), humanize.Span(s.Drift.Off), side)
	}
	if s.Duplicate != nil {
		out.Addf(status.CodeDuplicateKey, "%s; last noticed at %s", duplicateNote, humanize.Moment(s.Duplicate.At))
	}
	if len(s.Self.Addrs) == 0 {
		out.Add(status.CodeNoAddress, noAddressNote)
	}
	if s.Registry.Err != nil {
		out.Addf(status.CodeRegistryUnusable, "same-host registry not used: %v", s.Registry.Err)
	}
	if s.secluded {
		out.Add(status.CodeNoInbound, s.Reach)
	}
	for _, w := range s.Ways {
		if w.Err != nil {
			out.Addf(reason.CodeOf(w.Err, status.CodeSourceFailed), "%s: %v", w.Name, w.Err)
		}
	}
	if s.LastSync.Err != nil && !departs(s.LastSync.Err) {
		out.Addf(status.CodeSyncFailed, "last catalog sync failed: %v", s.LastSync.Err)
	}
	return out
}
