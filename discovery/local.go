package discovery

import (
	"errors"
	"fmt"
	"time"

	"github.com/mosaik-go/mosaik/discovery/internal/catalog"
	"github.com/mosaik-go/mosaik/discovery/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/input"
	"github.com/mosaik-go/mosaik/tickets"
)

// maxVersionLead is how far the entry version may run ahead of the clock. Each change adds at least a millisecond, so a
// program that sustains more than one change per millisecond is throttled.
const maxVersionLead = time.Second

// localEntry serializes changes to this node's entry. The entry itself is kept in the store. The lock is a channel
// instead of a mutex because its holder may sleep.
type localEntry struct {
	// sem is the lock. Its capacity is one.
	sem chan struct{}
	// changed signals that there is a version to announce. Its capacity is one.
	changed chan struct{}

	// The remaining fields are guarded by sem.
	start  int64 // the entry's incarnation
	since  int64 // when the incarnation started, by the store's clock
	groups joinedGroups
}

func newLocalEntry(start, now int64) *localEntry {
	return &localEntry{
		sem: make(chan struct{}, 1), changed: make(chan struct{}, 1), start: start, since: now,
		groups: joinedGroups{names: make(map[id.ID]string), changed: make(chan struct{}, 1)},
	}
}

func (e *localEntry) lock()   { e.sem <- struct{}{} }
func (e *localEntry) unlock() { <-e.sem }

// timestamp returns the time to use in versions and heartbeats. It is the incarnation plus the elapsed time, so changes
// to the wall clock do not affect it.
func (e *localEntry) timestamp(now int64) int64 { return e.start + now - e.since }

func (e *localEntry) announce() {
	select {
	case e.changed <- struct{}{}:
	default:
	}
}

// Me returns this node's entry.
func (d *Discovery) Me() PeerEntry { return d.Catalog().Local().PeerEntry }

// MeSigned returns the local entry with its signature.
//
// Deprecated: Use [Discovery.Me] to read the entry. To introduce this node to another node, pass its address to that
// node's [Discovery.Dial].
func (d *Discovery) MeSigned() SignedPeerEntry { return SignedPeerEntry{d.Catalog().Local().signed} }

// AddTags adds tags to this node's entry. It returns an error if a tag is empty.
//
// The following applies to all methods that change the entry. The change is visible in the local catalog when the
// method returns, and is gossiped immediately, subject to a rate limit. A call that changes nothing creates no new
// version. The method blocks while another change is in progress, and for up to a second after more than a thousand
// changes within one second. It returns a [*LimitError] and leaves the entry unchanged if a limit would be exceeded,
// and [ErrClosed] after the node has closed.
func (d *Discovery) AddTags(names ...string) error {
	for _, name := range names {
		clean := input.Setting(name)
		if clean == "" {
			return errors.New("discovery: add tags: a tag is empty")
		}
		input.WarnIfNormalized(d.log, "tag", name, clean)
	}
	return d.updateLocal("add tags", addTags(names))
}

// RemoveTags removes tags from this node's entry.
func (d *Discovery) RemoveTags(names ...string) error {
	return d.updateLocal("remove tags", removeTags(names))
}

// AddTicket adds a ticket to this node's entry. Every node in the network can read the ticket.
func (d *Discovery) AddTicket(t tickets.Ticket) error {
	return d.updateLocal("add ticket", addTicket(t))
}

// RemoveTicket removes the ticket with the given ID from this node's entry.
func (d *Discovery) RemoveTicket(ticket id.ID) error {
	return d.updateLocal("remove ticket", removeTickets(func(t tickets.Ticket) bool { return t.ID() == ticket }))
}

// RemoveTicketsOf removes all tickets of a class from this node's entry.
func (d *Discovery) RemoveTicketsOf(class id.ID) error {
	return d.updateLocal("remove tickets", ofClass(class))
}

// ReplaceTicket atomically replaces all tickets of t's class in this node's entry with t.
func (d *Discovery) ReplaceTicket(t tickets.Ticket) error {
	return d.updateLocal("replace ticket", func(e *wire.Entry) bool {
		if len(e.Tickets) > 0 && onlyOfClass(e.Tickets, t) {
			return false
		}
		ofClass(t.Class)(e)
		addTicket(t)(e)
		return true
	})
}

func ofClass(class id.ID) edit {
	return removeTickets(func(t tickets.Ticket) bool { return t.Class == class })
}

// onlyOfClass reports whether t is in the list and is the only ticket of its class.
func onlyOfClass(all []tickets.Ticket, t tickets.Ticket) bool {
	found := false
	for _, o := range all {
		if o.Class != t.Class {
			continue
		}
		if o.ID() != t.ID() {
			return false
		}
		found = true
	}
	return found
}

// AddStream and the following methods implement [agent.Agent].
func (na nodeAgent) AddStream(stream id.ID, name string) error {
	return na.updateLocal("add a stream", addNamed(fieldStreams, withName(stream, name)))
}

func (na nodeAgent) RemoveStreams(streams ...id.ID) error {
	return na.updateLocal("remove streams", removeIDs(fieldStreams, streams))
}

func (na nodeAgent) AddFunction(function id.ID, name string) error {
	return na.updateLocal("add a function", addNamed(fieldFunctions, withName(function, name)))
}

func (na nodeAgent) RemoveFunctions(functions ...id.ID) error {
	return na.updateLocal("remove functions", removeIDs(fieldFunctions, functions))
}

// updateLocal applies edits to the local entry, signs and publishes the result, and schedules its announcement.
func (d *Discovery) updateLocal(what string, changes ...edit) error {
	d.local.lock()
	defer d.local.unlock()
	if d.closed() {
		return fmt.Errorf("discovery: %s: %w", what, ErrClosed)
	}
	return d.updateLocked(what, changes...)
}

// updateLocked is updateLocal with the lock held. It includes the pending changes of the groups, so that an edit cannot
// take the space that they need.
func (d *Discovery) updateLocked(what string, changes ...edit) error {
	var groups *groupList
	if d.local.groups.pending {
		groups = &groupList{groups: d.local.groups.sorted()}
		changes = append(changes, setGroups(groups.groups))
	}
	before := PeerEntry{d.store.local().Entry.Entry}
	after, err := before.editAt(time.UnixMilli(d.local.timestamp(d.store.now())), changes...)
	if err != nil {
		return fmt.Errorf("discovery: %s: %w", what, err)
	}
	if after.e == before.e {
		return nil
	}
	d.throttle(after.entry().Update)
	signed, err := after.Sign(d.env.Key)
	if err != nil {
		return fmt.Errorf("discovery: %s: %w", what, err)
	}
	d.store.change(func(c *catalog.Core, now int64) urgency {
		c.SetLocal(&catalog.Record{Entry: signed.s.Entry, Signed: signed.s, Heartbeat: c.Local().Heartbeat, LastSeen: now})
		if groups != nil {
			d.store.groupLists[d.self], d.local.groups.pending = groups, false
		}
		return flushNow
	})
	d.local.announce()
	return nil
}

// adoptIncarnation signs the local entry again if the host has raised its incarnation.
func (d *Discovery) adoptIncarnation() {
	start := int64(d.host.Incarnation())
	if d.store.local().Start() >= start {
		return
	}
	d.local.lock()
	defer d.local.unlock()
	e := *d.store.local().Entry.Entry
	e.Start, e.Update = start, start
	signed := wire.SignEntry(&e, d.env.Key)
	d.store.change(func(c *catalog.Core, now int64) urgency {
		d.local.start, d.local.since = start, now
		d.store.duplicate = nil // this node has superseded the duplicate, which is detected again if it still runs
		c.SetLocal(&catalog.Record{Entry: signed.Entry, Signed: signed, LastSeen: now})
		return flushNow
	})
	d.local.announce()
	d.registry.notifyAddrsChanged()
	notifySources(d.sources)
}

// throttle sleeps until the version is at most maxVersionLead ahead of the clock.
func (d *Discovery) throttle(version int64) {
	if ahead := time.Duration(version-d.local.timestamp(d.store.now()))*time.Millisecond - maxVersionLead; ahead > 0 {
		select {
		case <-time.After(ahead):
		case <-d.loopCtx.Done():
		}
	}
}
