package discovery

import (
	"bytes"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/discovery/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/base/names"
	"github.com/mosaik-go/mosaik/tickets"
)

// edit modifies an entry and reports whether anything changed. It may replace the entry's slices but must not write to
// their elements.
type edit func(e *wire.Entry) bool

// field selects one of an entry's ID lists.
type field func(e *wire.Entry) *[]wire.Named

func fieldTags(e *wire.Entry) *[]wire.Named      { return &e.Tags }
func fieldStreams(e *wire.Entry) *[]wire.Named   { return &e.Streams }
func fieldGroups(e *wire.Entry) *[]wire.Named    { return &e.Groups }
func fieldFunctions(e *wire.Entry) *[]wire.Named { return &e.Functions }

func addTags(tags []string) edit {
	add := make([]wire.Named, len(tags))
	for i, t := range tags {
		add[i] = withName(tagID(t), input.Setting(t))
	}
	return addNamed(fieldTags, add...)
}

func removeTags(tags []string) edit {
	remove := make([]id.ID, len(tags))
	for i, t := range tags {
		remove[i] = tagID(t)
	}
	return removeIDs(fieldTags, remove)
}

// tagID returns the ID of a tag after normalizing its name.
func tagID(name string) id.ID { return id.Of(input.Setting(name)) }

// withName pairs an ID with its display name. A name that is just the ID in hexadecimal is dropped.
func withName(x id.ID, name string) wire.Named {
	if name == x.String() {
		name = ""
	}
	return wire.Named{ID: x, Name: names.Clean(name)}
}

func setName(name string) edit {
	return func(e *wire.Entry) bool {
		before := e.Name
		e.Name = names.Clean(name)
		return e.Name != before
	}
}

func addIDs(f field, add []id.ID) edit {
	list := make([]wire.Named, len(add))
	for i, x := range add {
		list[i].ID = x
	}
	return addNamed(f, list...)
}

// addNamed adds items to a list. An existing item takes the new name unless that name is empty.
func addNamed(f field, add ...wire.Named) edit {
	return func(e *wire.Entry) bool {
		list := f(e)
		before := *list
		*list = wire.SortNamed(slices.Concat(add, before))
		return !slices.Equal(*list, before)
	}
}

func removeIDs(f field, remove []id.ID) edit {
	return func(e *wire.Entry) bool {
		list := f(e)
		before := len(*list)
		*list = slices.DeleteFunc(slices.Clone(*list), func(x wire.Named) bool { return slices.Contains(remove, x.ID) })
		return len(*list) != before
	}
}

func addTicket(t tickets.Ticket) edit {
	return func(e *wire.Entry) bool {
		added := wire.Entry{Tickets: append(slices.Clone(e.Tickets), tickets.Ticket{Class: t.Class, Data: bytes.Clone(t.Data)})}
		added.Sort()
		before := len(e.Tickets)
		e.Tickets = added.Tickets
		return len(e.Tickets) != before
	}
}

func removeTickets(which func(tickets.Ticket) bool) edit {
	return func(e *wire.Entry) bool {
		before := len(e.Tickets)
		e.Tickets = slices.DeleteFunc(slices.Clone(e.Tickets), which)
		return len(e.Tickets) != before
	}
}

func setAddrs(addrs []string) edit {
	return func(e *wire.Entry) bool {
		sorted := wire.Entry{Addrs: slices.Clone(addrs)}
		sorted.Sort()
		e.Addrs = sorted.Addrs
		return true
	}
}

// edit returns a modified copy with the next version, or p itself if nothing changed.
func (p PeerEntry) edit(changes ...edit) (PeerEntry, error) { return p.editAt(time.Now(), changes...) }

func (p PeerEntry) editAt(now time.Time, changes ...edit) (PeerEntry, error) {
	e := *p.entry()
	changed := false
	for _, c := range changes {
		if c(&e) {
			changed = true
		}
	}
	if !changed {
		return p, nil
	}
	e.Fit()
	if err := check(&e); err != nil {
		return p, err
	}
	v := p.Version().next(now)
	e.Start, e.Update = v.Start, v.Update
	return PeerEntry{&e}, nil
}
