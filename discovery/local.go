package discovery

import (
	"errors"
	"fmt"
	"time"

	"github.com/mosaik-go/mosaik/discovery/internal/catalog"
	"github.com/mosaik-go/mosaik/discovery/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/tickets"
)

// maxVersionLead is how far the entry version may run ahead of the clock. Each change adds at least a millisecond, so a
// program that sustains more than one change per millisecond is throttled.
const maxVersionLead = time.Second

// localEntry signs and announces this node's entry, heartbeats and departure, and assigns their timestamps under one
// lock. The entry itself is kept in the store. The lock is a channel instead of a mutex because its holder may sleep.
type localEntry struct {
	d *Discovery
	// sem is the lock. Its capacity is one.
	sem chan struct{}
	// changed signals that there is a version to announce. Its capacity is one.
	changed chan struct{}

	// The remaining fields are guarded by sem.
	start  int64 // the entry's incarnation
	since  int64 // when the incarnation started, by the store's clock
	groups joinedGroups
}

func newLocalEntry(d *Discovery, start int64) *localEntry {
	return &localEntry{
		d: d, sem: make(chan struct{}, 1), changed: make(chan struct{}, 1), start: start, since: d.store.now(),
		groups: joinedGroups{names: make(map[id.ID]string), changed: make(chan struct{}, 1)},
	}
}

func (le *localEntry) lock()   { le.sem <- struct{}{} }
func (le *localEntry) unlock() { <-le.sem }

// timestamp returns the time to use in versions and heartbeats. It is the incarnation plus the elapsed time, so changes
// to the wall clock do not affect it.
func (le *localEntry) timestamp(now int64) int64 { return le.start + now - le.since }

func (le *localEntry) announce() { chans.Signal(le.changed) }

// Me returns this node's entry. On a node with more than 64 groups, it lists a group up to 0.4 s after the node has joined it.
func (d *Discovery) Me() PeerEntry { return d.Catalog().Local().PeerEntry }

// AddTags adds tags to this node's entry. It returns an error if a tag is empty.
//
// The following applies to all methods that change the entry. The change is visible in the local catalog when the
// method returns, and is gossiped immediately, subject to a rate limit. A call that changes nothing creates no new
// version. The method blocks while another change is in progress, and for up to a second after more than a thousand
// changes within one second. It returns a [*LimitError] and leaves the entry unchanged if a limit would be exceeded,
// and [ErrClosed] after the node has closed.
func (d *Discovery) AddTags(names ...string) error {
	for _, name := range names {
		if input.Setting(name) == "" {
			return errors.New("discovery: add tags: a tag is empty")
		}
	}
	return d.local.update("add tags", addTags(names))
}

// RemoveTags removes tags from this node's entry.
func (d *Discovery) RemoveTags(names ...string) error {
	return d.local.update("remove tags", removeTags(names))
}

// AddTicket adds a ticket to this node's entry. Every node in the network can read the ticket.
func (d *Discovery) AddTicket(t tickets.Ticket) error {
	return d.local.update("add ticket", addTicket(t))
}

// RemoveTicket removes the ticket with the given ID from this node's entry.
func (d *Discovery) RemoveTicket(ticket id.ID) error {
	return d.local.update("remove ticket", removeTickets(func(t tickets.Ticket) bool { return t.ID() == ticket }))
}

// RemoveTicketsOf removes all tickets of a class from this node's entry.
func (d *Discovery) RemoveTicketsOf(class id.ID) error {
	return d.local.update("remove tickets", ofClass(class))
}

// ReplaceTicket atomically replaces all tickets of t's class in this node's entry with t.
func (d *Discovery) ReplaceTicket(t tickets.Ticket) error {
	return d.local.update("replace ticket", func(e *wire.Entry) bool {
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
	return na.local.update("add a stream", addNamed(fieldStreams, withName(stream, name)))
}

func (na nodeAgent) RemoveStreams(streams ...id.ID) error {
	return na.local.update("remove streams", removeIDs(fieldStreams, streams))
}

func (na nodeAgent) AddFunction(function id.ID, name string) error {
	return na.local.update("add a function", addNamed(fieldFunctions, withName(function, name)))
}

func (na nodeAgent) RemoveFunctions(functions ...id.ID) error {
	return na.local.update("remove functions", removeIDs(fieldFunctions, functions))
}

// update applies edits to the local entry, signs and publishes the result, and schedules its announcement.
func (le *localEntry) update(what string, changes ...edit) error {
	le.lock()
	defer le.unlock()
	if le.d.closed() {
		return fmt.Errorf("discovery: %s: %w", what, ErrClosed)
	}
	return le.updateLocked(what, changes...)
}

// updateLocked is update with the lock held. It includes the pending changes of the groups, so that an edit cannot
// take the space that they need.
func (le *localEntry) updateLocked(what string, changes ...edit) error {
	var groups *groupList
	if le.groups.pending {
		groups = &groupList{groups: le.groups.sorted()}
		changes = append(changes, setGroups(groups.groups))
	}
	before := PeerEntry{le.d.store.local().Entry.Entry}
	after, err := before.editAt(time.UnixMilli(le.timestamp(le.d.store.now())), changes...)
	if err != nil {
		return fmt.Errorf("discovery: %s: %w", what, err)
	}
	if after.e == before.e {
		return nil
	}
	le.throttle(after.entry().Update)
	signed, err := after.sign(le.d.env.Key)
	if err != nil {
		return fmt.Errorf("discovery: %s: %w", what, err)
	}
	le.d.store.change(func(c *catalog.Core, now int64) urgency {
		c.SetLocal(&catalog.Record{Entry: signed.Entry, Signed: signed, Heartbeat: c.Local().Heartbeat, LastSeen: now})
		if groups != nil {
			le.d.store.groupLists[le.d.self], le.groups.pending = groups, false
		}
		return flushNow
	})
	le.announce()
	return nil
}

// adoptIncarnation signs the local entry again if the host has raised its incarnation.
func (le *localEntry) adoptIncarnation() {
	start := int64(le.d.host.Incarnation())
	if le.d.store.local().Start() >= start {
		return
	}
	le.lock()
	defer le.unlock()
	e := *le.d.store.local().Entry.Entry
	e.Start, e.Update = start, start
	signed := wire.SignEntry(&e, le.d.env.Key)
	le.d.store.change(func(c *catalog.Core, now int64) urgency {
		le.start, le.since = start, now
		le.d.store.duplicate = nil // this node has superseded the duplicate, which is detected again if it still runs
		c.SetLocal(&catalog.Record{Entry: signed.Entry, Signed: signed, LastSeen: now})
		return flushNow
	})
	le.announce()
	le.d.registry.notifyAddrsChanged()
	notifySources(le.d.sources)
}

// throttle sleeps until the version is at most maxVersionLead ahead of the clock.
func (le *localEntry) throttle(version int64) {
	if ahead := time.Duration(version-le.timestamp(le.d.store.now()))*time.Millisecond - maxVersionLead; ahead > 0 {
		backoff.Sleep(le.d.loopCtx, ahead)
	}
}
