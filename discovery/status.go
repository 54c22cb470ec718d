package discovery

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/discovery/internal/overlay"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/base/names"
	"github.com/mosaik-go/mosaik/internal/net/agent"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/reason"
	"github.com/mosaik-go/mosaik/status"
)

// Status is a snapshot of the state of discovery, for diagnostics.
type Status struct {
	// Self is this node's identity and its current dialable addresses.
	Self PeerAddr
	// Reach explains whether and how other nodes can reach this node, and why any of its connections are relayed.
	Reach string
	// Version is the version of this node's entry.
	Version Version
	// Peers is the number of peers in the catalog, excluding this node.
	Peers int
	// Lost is the number of known peers that this node cannot reach. See [Catalog.Lost].
	Lost int
	// Tombstones is the number of departed peers that are still remembered.
	Tombstones int
	// Neighbours lists the gossip links, sorted by peer ID.
	Neighbours []NeighbourStatus
	// Connections lists this node's connections for all services, sorted by peer ID.
	Connections []ConnectionStatus
	// AloneSince is the time since which the node has had no neighbors. It is zero while there is a neighbor.
	AloneSince time.Time
	// Contacts lists the seed addresses and then the other dial targets, in the order in which they were added.
	Contacts []ContactStatus
	// LastSync is the latest catalog sync that this node initiated. Its At field is zero before the first sync.
	LastSync SyncStatus
	// Announce is the mean time between heartbeats at the current network size.
	Announce time.Duration
	// Refused counts what this node rejected, by reason: gone, outdated, foreign, full, held, conflict, signature,
	// violation, banned or overloaded.
	Refused map[string]uint64
	// RefusedBy counts how often peers rejected this node, by the name of the close code.
	RefusedBy map[string]uint64
	// Strangers lists the peers that have this network's ID but a different network secret. It holds the first 64 that
	// were seen in the last three minutes, oldest first.
	Strangers []StrangerStatus
	// Drift describes the latest peer whose clock differed too much. It is nil if there was none.
	Drift *DriftStatus
	// Duplicate describes another node with this node's identity. It is nil if none was seen in the last three minutes.
	Duplicate *DuplicateStatus
	// Registry is the state of the same-host registry.
	Registry RegistryStatus
	// Ways lists the other discovery sources. It is empty with reach mosaik.Host.
	Ways []WayStatus
	// Unreachable lists the addresses that these sources found but at which no node was reached. It holds the latest 64
	// that were dialed recently, oldest first.
	Unreachable []UnreachableStatus

	names *names.Table
	// unreachableSelf is true if other nodes cannot reach this node although they need to.
	unreachableSelf bool
	// mismatches has the peers in Strangers, and those with an incompatible release.
	mismatches []agent.Mismatch
	// undialed describes the peers that this node does not dial because it lacks a secret. It is empty if there are none.
	undialed string
	// nearRelayLimits describes the limits that this node's relay has almost reached.
	nearRelayLimits []string
	// isolated is true if Unreachable is not empty and the node knows no peer on another host.
	isolated bool
}

// NeighbourStatus describes a gossip link.
type NeighbourStatus struct {
	Peer PeerID
	// Dialled is true if this node opened the link.
	Dialled bool
	// Since is the time at which the link was established.
	Since time.Time
	// Waiting is the number of bytes queued for the neighbor.
	Waiting int
}

// ConnectionStatus describes the active connection to a peer.
type ConnectionStatus struct {
	Peer PeerID
	// Transport is "tcp" or "quic", or "sim" on a simulated network.
	Transport string
	// Dialled is true if this node opened the connection.
	Dialled bool
	Since   time.Time
	// Relay is the peer that relays the connection. It is zero for a direct connection.
	Relay PeerID
}

// ContactStatus describes a contact: an address or peer that this node dials while the peer is missing from the
// catalog.
type ContactStatus struct {
	// Address is the configured seed address, or empty if the contact was added with an identity. One DNS name can
	// resolve to several contacts.
	Address string
	// Addr holds the addresses that are dialed. Its ID is zero until the peer has been identified.
	Addr PeerAddr
	// Own is true if the address leads to this node.
	Own bool
	// Origin is why the node dials the contact: "bootstrap" (configured at startup), "dialled" (passed to
	// [Discovery.Dial]), "found" (reported by the registry or a source), "remembered" (known earlier) or "member"
	// (expected by a group).
	Origin string
	// Known is true if the peer is in the catalog.
	Known bool
	// Answered is the last time that this node reached the peer or had it in the catalog. Zero means never. For a
	// configured contact, zero can indicate two parts of one network that have not met yet.
	Answered time.Time
	// Seen is the time of the last heartbeat of a remembered peer.
	Seen time.Time
	// Fails is the number of consecutive failed attempts.
	Fails int
	// Next is the earliest time of the next attempt. Zero means as soon as an attempt is needed.
	Next time.Time
	// Err is the error of the last attempt.
	Err error
}

// Name returns the seed address, or a prefix of the peer's ID if there is none.
func (c *ContactStatus) Name() string { return cmp.Or(c.Address, c.Addr.ID.Short()) }

// isAbsentMember reports whether only a group expects the contact, and nothing responds at its address. Nobody has configured that
// address, and the group reports the missing member.
func (c *ContactStatus) isAbsentMember() bool {
	code := c.ProblemCode()
	return c.Origin == overlay.MemberReason && (code == status.CodeContactNotListening || code == status.CodeContactUnresponsive)
}

// SyncStatus describes a catalog sync.
type SyncStatus struct {
	Peer PeerID
	// At is the time at which the sync started.
	At   time.Time
	Took time.Duration
	// Sent and Received count updates.
	Sent, Received int
	// Err is nil if each catalog now contains everything that the other catalog had.
	Err error
}

// StrangerStatus describes a peer that has this network's ID but a different network secret.
type StrangerStatus struct {
	Peer PeerID
	// Since and Last are the times of the first and the latest rejected handshake.
	Since, Last time.Time
	// Times is the number of rejected handshakes.
	Times int
}

// DriftStatus describes a peer whose clock differs from this node's clock by more than [Config.MaxClockDrift]. Either
// clock may be wrong. Only ticket expiry is affected.
type DriftStatus struct {
	Peer PeerID
	// Off is the absolute difference.
	Off time.Duration
	// Ahead is true if the peer's clock is ahead of this node's clock.
	Ahead bool
	// At is the time at which the drift was detected.
	At time.Time
}

// DuplicateStatus describes another node that uses this node's identity.
type DuplicateStatus struct {
	// Start is the time at which that node started, according to its clock. It is zero if unknown.
	Start time.Time
	// At is the time at which the duplicate was last detected.
	At time.Time
	// Times is the number of detections.
	Times int
}

// RegistryStatus describes this node's use of the same-host registry.
type RegistryStatus struct {
	// Dirs lists the usable directories or, if Err is set, the directories that were tried. It is empty if the registry
	// is disabled.
	Dirs []string
	// Err is set if no directory is usable.
	Err error
}

// Status returns a snapshot of the current state.
func (d *Discovery) Status() Status {
	c := d.Catalog()
	out := Status{
		names:    d.env.Names,
		Self:     d.host.Addr(),
		Version:  c.Local().Version(),
		Peers:    c.Len(),
		Registry: d.registry.status(),
		Ways:     sourceStatus(d.sources),

		Strangers: d.mismatches.status(time.Now()),
	}
	d.describeUnreachable(&out, c)
	reachability := d.host.Reachability()
	out.nearRelayLimits = reachability.NearRelayLimits
	out.Reach = describeReachability(reachability, d.env.Names)
	out.mismatches = d.mismatches.all(time.Now())
	out.unreachableSelf = reachability.Known && !reachability.Open && len(reachability.Relays) == 0 && !d.env.Transient
	var relayed []PeerID
	for _, conn := range d.host.Connections() {
		out.Connections = append(out.Connections, ConnectionStatus(conn))
		if _, listed := c.Get(conn.Peer); listed && !conn.Relay.IsZero() {
			relayed = append(relayed, conn.Peer)
		}
	}
	out.Reach += explainRelayed(reachability, relayed, d.env.Names)
	s := d.store
	s.mu.Lock()
	out.Tombstones = s.core.NumTombstones()
	out.Lost = s.core.NumLost()
	out.Announce = d.cfg.heartbeatInterval(s.core.Len())
	out.Refused = maps.Clone(s.rejected)
	out.RefusedBy = maps.Clone(s.rejectedByPeers)
	out.Drift = s.drift
	out.Duplicate = s.duplicateLocked()
	s.mu.Unlock()

	d.syncs.mu.Lock()
	out.LastSync = d.syncs.last
	d.syncs.mu.Unlock()

	ns := d.neighbors
	ns.mu.Lock()
	defer ns.mu.Unlock()
	out.AloneSince, _ = ns.core.Alone()
	for p, n := range ns.links {
		l, _ := ns.core.Get(p)
		out.Neighbours = append(out.Neighbours, NeighbourStatus{p, l.Dialed, l.Since, n.w.Buffered()})
	}
	slices.SortFunc(out.Neighbours, func(a, b NeighbourStatus) int { return a.Peer.Compare(b.Peer) })
	out.Contacts = ns.contactStatusLocked()
	out.undialed = d.undialed.note()
	return out
}

// Unanswered returns the contacts that were configured at startup and that this node has never seen in the network.
// They can keep package groups from bootstrapping a group.
func (d *Discovery) Unanswered() []ContactStatus {
	d.neighbors.mu.Lock()
	defer d.neighbors.mu.Unlock()
	return slices.DeleteFunc(d.neighbors.contactStatusLocked(), func(c ContactStatus) bool {
		return c.Origin != overlay.Bootstrap.String() || c.Known || c.Own || !c.Answered.IsZero()
	})
}

// contactStatusLocked returns the status of all seed addresses and contacts.
func (ns *neighborSet) contactStatusLocked() (out []ContactStatus) {
	_, alone := ns.core.Alone()
	for _, a := range ns.addresses.All() {
		c := ContactStatus{Address: a.Raw, Origin: overlay.Bootstrap.String(), Fails: a.Retry.Fails, Next: a.Next(), Err: a.Err}
		for _, s := range a.Relevant() {
			c := c
			c.Addr, c.Answered = PeerAddr{ID: cmp.Or(s.Rejected, s.Peer), Addrs: s.Addrs}, s.LastResponse
			c.Own = s.Peer == ns.d.self
			c.Known = !c.Own && !s.Peer.IsZero() && ns.d.store.known(s.Peer)
			if s.Err != nil {
				c.Err = s.Err
			}
			out = append(out, c)
		}
		if len(a.Targets) == 0 {
			out = append(out, c)
		}
	}
	for _, k := range ns.contacts.All() {
		out = append(out, ContactStatus{
			Addr: k.Addr, Origin: k.Reason(), Known: ns.d.store.known(k.Addr.ID), Answered: k.LastResponse, Seen: k.Seen,
			Fails: k.Retry.Fails, Next: k.Next(alone), Err: k.Err,
		})
	}
	return out
}

// String formats the status as a few lines of text.
func (s Status) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s, %s\n", humanize.Count(s.Peers, "peer"), humanize.Count(len(s.Neighbours), "neighbor"))
	over := make(map[string]int)
	for _, c := range s.Connections {
		over[c.Transport]++
	}
	for _, transport := range slices.Sorted(maps.Keys(over)) {
		fmt.Fprintf(&b, "%s over %s\n", humanize.Count(over[transport], "connection"), transport)
	}
	if !s.AloneSince.IsZero() {
		fmt.Fprintf(&b, "no neighbor since %s\n", s.AloneSince.Format(time.TimeOnly))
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
	}{{"rejected here", s.Refused}, {"rejected by peers", s.RefusedBy}} {
		for _, reason := range slices.Sorted(maps.Keys(list.counts)) {
			fmt.Fprintf(&b, "%s: %s %d\n", list.what, reason, list.counts[reason])
		}
	}
	return b.String()
}

// minFailsForNote is the number of failures after which a discovered contact appears in the notes. A killed process
// stays in the same-host registry for a short time.
const minFailsForNote = 3

// noAddressNote applies to a node that listens on all interfaces but cannot enumerate them.
const noAddressNote = "the addresses of this host are unknown, so other nodes cannot dial this node: set an address with mosaik.WithAdvertise"

// isDeparture reports whether a sync failed because the peer shut down gracefully.
func isDeparture(err error) bool {
	closed, ok := errors.AsType[*link.CloseError](err)
	if !ok {
		return false
	}
	canceledByPeer := closed.Remote && closed.Code == link.CodeCancelled // as it does with the syncs that it is serving
	return canceledByPeer || closed.Code == link.CodeShutdown || closed.Code == link.CodeDeparted
}

// Notes returns one sentence for each problem that may keep peers away.
func (s Status) Notes() []string { return s.notes().Texts() }

// NoteCodes returns the status code of each note, in the order of [Status.Notes].
func (s Status) NoteCodes() []status.Code { return s.notes().Codes() }

func (s Status) notes() (out reason.List) {
	out.Add(status.CodeSecretMismatch, s.undialed)
	var silent []ContactStatus
	for _, c := range s.Contacts {
		switch {
		case c.Known || c.Own || c.Err == nil:
		case c.ProblemCode() == status.CodeSecretMismatch: // reported above, or with Strangers below
		case c.Origin == overlay.Found.String() && c.Fails < minFailsForNote:
		case c.Origin == overlay.Remembered.String(), c.isAbsentMember():
			silent = append(silent, c)
		// The contact was reached before, so the services that need it report its absence.
		case !c.Answered.IsZero() && s.Peers > 0 && c.Refusal() == "":
		default:
			c.Address = cmp.Or(c.Address, s.names.Describe(c.Addr.ID))
			if r := c.problem(); !slices.Contains(out, r) {
				out = append(out, r)
			}
		}
	}
	if len(silent) > 0 && s.Peers == 0 { // with other peers present, the silent peers may simply have been replaced
		c, lastSeen := silent[0], ""
		if !c.Seen.IsZero() {
			lastSeen = ", last seen " + humanize.Timestamp(c.Seen)
		}
		out.Addf(status.CodeAlone, "no heartbeat from %s, such as %s%s", humanize.Count(len(silent), "peer"), s.names.Describe(c.Addr.ID), lastSeen)
	}
	out = append(out, s.unreachableNotes()...)
	if len(s.Strangers) > 0 {
		x := slices.MaxFunc(s.Strangers, func(a, b StrangerStatus) int { return a.Last.Compare(b.Last) })
		out.Addf(status.CodeSecretMismatch, "%s; the latest was %s at %s", mismatchNote(len(s.Strangers)), s.names.Describe(x.Peer), humanize.Timestamp(x.Last))
	}
	if i := slices.IndexFunc(s.mismatches, func(m agent.Mismatch) bool { return m.Release != "" }); i >= 0 {
		out.Addf(status.CodeVersionMismatch, "peer %s of this network is rejected: %s", s.names.Describe(s.mismatches[i].Peer), s.mismatches[i].Release)
	}
	if s.Drift != nil {
		side := "behind"
		if s.Drift.Ahead {
			side = "ahead of"
		}
		out.Addf(status.CodeClockSkew, "the clock of peer %s is %s %s this node's", s.names.Describe(s.Drift.Peer), humanize.Duration(s.Drift.Off), side)
	}
	if s.Duplicate != nil {
		out.Addf(status.CodeDuplicateKey, "%s; last noticed at %s", duplicateNote, humanize.Timestamp(s.Duplicate.At))
	}
	if len(s.Self.Addrs) == 0 {
		out.Add(status.CodeNoAddress, noAddressNote)
	}
	if s.Registry.Err != nil {
		out.Addf(status.CodeRegistryUnusable, "same-host registry not used: %v", s.Registry.Err)
	}
	if len(s.nearRelayLimits) > 0 {
		out.Addf(status.CodeRelayNearLimit, "this node's relay is near a limit: it uses %s", strings.Join(s.nearRelayLimits, " and "))
	}
	if s.unreachableSelf {
		out.Add(status.CodeNoInbound, s.Reach)
	}
	for _, w := range s.Ways {
		if w.Err != nil {
			out.Addf(reason.CodeOf(w.Err, status.CodeSourceFailed), "%s: %v", w.Name, w.Err)
		}
	}
	if s.LastSync.Err != nil && !isDeparture(s.LastSync.Err) {
		out.Addf(status.CodeSyncFailed, "last catalog sync failed: %v", s.LastSync.Err)
	}
	return out
}
