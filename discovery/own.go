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

// maxLead is how far versions may run ahead of the clock. Each change makes the version at least one millisecond newer,
// so a program that changes its entry more than once a millisecond for long has to wait a little.
const maxLead = time.Second

// ownEntry is who may change the node's own entry, which itself is in the store. One goroutine at a time does; it may
// have to wait while it holds the turn, so the turn is a token and not a mutex.
type ownEntry struct {
	turn    chan struct{} // capacity one
	changed chan struct{} // capacity one: there is something to announce

	// Guarded by the turn.
	start int64 // the incarnation of the entry
	since int64 // when it began, by the store's clock
}

func newOwnEntry(start, now int64) *ownEntry {
	return &ownEntry{turn: make(chan struct{}, 1), changed: make(chan struct{}, 1), start: start, since: now}
}

func (o *ownEntry) lock()   { o.turn <- struct{}{} }
func (o *ownEntry) unlock() { <-o.turn }

// stamp returns the time to put into versions and signs of life: it counts on from the incarnation, whatever happens to
// the wall clock.
func (o *ownEntry) stamp(now int64) int64 { return o.start + now - o.since }

func (o *ownEntry) announce() {
	select {
	case o.changed <- struct{}{}:
	default:
	}
}

// Me returns this node's own entry.
func (d *Discovery) Me() PeerEntry { return d.Catalog().Local().PeerEntry }

// MeSigned returns the local entry with its signature.
//
// Deprecated: Use [Discovery.Me] to read the entry. To introduce this node to another node, pass its address to that
// node's [Discovery.Dial].
func (d *Discovery) MeSigned() SignedPeerEntry { return SignedPeerEntry{d.Catalog().Local().signed} }

// AddTags puts tags on this node's entry. Like all changes of it, it shows in the local catalog before it returns,
// spreads to the network at once, and makes no new version if it changes nothing. It waits while another change is
// made, and up to a second when there were more than a thousand within the last one. It fails with a [*LimitError] when
// the entry would become too large or a tag is empty, without changing it, and with [ErrClosed].
func (d *Discovery) AddTags(names ...string) error {
	for _, name := range names {
		clean := input.Setting(name)
		if clean == "" {
			return errors.New("discovery: add tags: a tag is empty")
		}
		input.Tell(d.log, "tag", name, clean)
	}
	return d.changeOwn("add tags", addTags(names))
}

// RemoveTags takes tags off this node's entry.
func (d *Discovery) RemoveTags(names ...string) error {
	return d.changeOwn("remove tags", removeTags(names))
}

// AddTicket puts a ticket on this node's entry, where all nodes of the network can read it.
func (d *Discovery) AddTicket(t tickets.Ticket) error { return d.changeOwn("add ticket", addTicket(t)) }

// RemoveTicket takes the ticket of this id off this node's entry.
func (d *Discovery) RemoveTicket(ticket id.ID) error {
	return d.changeOwn("remove ticket", removeTickets(func(t tickets.Ticket) bool { return t.ID() == ticket }))
}

// RemoveTicketsOf takes all tickets of a class off this node's entry.
func (d *Discovery) RemoveTicketsOf(class id.ID) error {
	return d.changeOwn("remove tickets", ofClass(class))
}

// ReplaceTicket takes all tickets of the ticket's class off this node's entry and puts this one on it, in one change.
func (d *Discovery) ReplaceTicket(t tickets.Ticket) error {
	return d.changeOwn("replace ticket", func(e *wire.Entry) bool {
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

// onlyOfClass reports whether t is there and no other ticket of its class is.
func onlyOfClass(all []tickets.Ticket, t tickets.Ticket) bool {
	there := false
	for _, o := range all {
		if o.Class != t.Class {
			continue
		}
		if o.ID() != t.ID() {
			return false
		}
		there = true
	}
	return there
}

// AddGroup implements [agent.Agent], as do the following.
func (d inner) AddGroup(group id.ID, name string) error {
	return d.changeOwn("add a group", addNamed(fieldGroups, withName(group, name)))
}

func (d inner) RemoveGroups(groups ...id.ID) error {
	return d.changeOwn("remove groups", removeIDs(fieldGroups, groups))
}

func (d inner) AddStream(stream id.ID, name string) error {
	return d.changeOwn("add a stream", addNamed(fieldStreams, withName(stream, name)))
}

func (d inner) RemoveStreams(streams ...id.ID) error {
	return d.changeOwn("remove streams", removeIDs(fieldStreams, streams))
}

func (d inner) AddFunction(function id.ID, name string) error {
	return d.changeOwn("add a function", addNamed(fieldFunctions, withName(function, name)))
}

func (d inner) RemoveFunctions(functions ...id.ID) error {
	return d.changeOwn("remove functions", removeIDs(fieldFunctions, functions))
}

// changeOwn changes the own entry, signs and shows it, and has it announced.
func (d *Discovery) changeOwn(what string, change edit) error {
	d.own.lock()
	defer d.own.unlock()
	if d.closed() {
		return fmt.Errorf("discovery: %s: %w", what, ErrClosed)
	}
	before := PeerEntry{d.store.local().Entry.Entry}
	after, err := before.editAt(time.UnixMilli(d.own.stamp(d.store.now())), change)
	if err != nil {
		return fmt.Errorf("discovery: %s: %w", what, err)
	}
	if after.e == before.e {
		return nil
	}
	d.pace(after.entry().Update)
	signed, err := after.Sign(d.env.Key)
	if err != nil {
		return fmt.Errorf("discovery: %s: %w", what, err)
	}
	d.store.change(func(c *catalog.Core, now int64) noise {
		c.SetLocal(&catalog.Record{Entry: signed.s.Entry, Signed: signed.s, Beat: c.Local().Beat, Heard: now})
		return urgent
	})
	d.own.announce()
	return nil
}

// renew signs the own entry again when the host has taken a higher incarnation.
func (d *Discovery) renew() {
	start := int64(d.host.Incarnation())
	if d.store.local().Start() >= start {
		return
	}
	d.own.lock()
	defer d.own.unlock()
	e := *d.store.local().Entry.Entry
	e.Start, e.Update = start, start
	signed := wire.SignEntry(&e, d.env.Key)
	d.store.change(func(c *catalog.Core, now int64) noise {
		d.own.start, d.own.since = start, now
		d.store.duplicate = nil // this node has taken its place; if it still runs, it is noticed again
		c.SetLocal(&catalog.Record{Entry: signed.Entry, Signed: signed, Heard: now})
		return urgent
	})
	d.own.announce()
	d.registry.moved()
	movedAll(d.sources)
}

// pace waits while versions run too far ahead of the time.
func (d *Discovery) pace(version int64) {
	if ahead := time.Duration(version-d.own.stamp(d.store.now()))*time.Millisecond - maxLead; ahead > 0 {
		select {
		case <-time.After(ahead):
		case <-d.loopCtx.Done():
		}
	}
}
