package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups/internal/capture"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/base/names"
	"github.com/mosaik-go/mosaik/internal/node"
)

const (
	holdLimit       = 200 * time.Millisecond // doubles after every expiriesPerStep attempts whose holds expired
	expiriesPerStep = 3
	retryTimeout    = 2 * time.Minute // no attempt starts later
	minRetryBackoff = 50 * time.Millisecond
	maxRetryBackoff = time.Second
)

// ErrNoGroups indicates that there is no group to save.
var ErrNoGroups = errors.New("no group to back up")

// cut holds the states of all groups at one point in time, until it is closed.
type cut struct {
	options
	manifest  *Manifest
	providers []*provider
	reject    func(capture.Group) error // returns an error for a group that cannot be written

	members  []*member           // the groups to save, in the order of compareMembers
	failures map[id.ID][]failure // providers that cannot save a group
	listings []capture.Listing   // latest listing of each provider
	expiries int                 // attempts that failed only because holds expired
}

// member is a group with the provider that saves it.
type member struct {
	capture.Group
	provider *provider
}

type failure struct {
	provider *provider
	reason   string
}

// takeCut saves the states of all groups. Groups that cannot be saved are listed in the manifest.
func takeCut(ctx context.Context, net *mosaik.Network, o options, reject func(capture.Group) error) (*cut, error) {
	providers, notes, err := openProviders(ctx, net, &o)
	if err != nil {
		return nil, err
	}
	c := &cut{
		options: o, providers: providers, reject: reject, failures: make(map[id.ID][]failure), listings: make([]capture.Listing, len(providers)),
		manifest: &Manifest{Format: manifestFormat, ID: id.Random(), Network: net.NetworkID(), NetworkName: node.Of(net).NetworkName, Notes: notes},
	}
	deadline := time.Now().Add(retryTimeout)
	for delay := minRetryBackoff; ; delay = min(2*delay, maxRetryBackoff) {
		err := c.attempt(ctx)
		switch {
		case ctx.Err() != nil:
			err = context.Cause(ctx)
		case err == nil && len(c.members) == 0 && c.manifest.firstFailure() == nil:
			err = errors.Join(ErrNoGroups, joinNotes(notes))
		case err == nil:
			c.noteUnusedExclusions()
			return c, nil
		case time.Now().After(deadline):
			err = fmt.Errorf("found no point in time for all groups within %v: %w", retryTimeout, err)
		default:
			backoff.Sleep(ctx, delay)
			continue
		}
		c.close()
		return nil, err
	}
}

// noteUnusedExclusions adds a note for each excluded name that no group has.
func (c *cut) noteUnusedExclusions() {
	var known []capture.Group
	for _, l := range c.listings {
		known = slices.Concat(known, l.Joined, l.Elsewhere)
		for _, g := range l.Stored {
			known = append(known, g.Group)
		}
	}
	for _, name := range c.excluded {
		if !slices.ContainsFunc(known, func(g capture.Group) bool { return hasName(g, name) }) {
			c.manifest.Notes = append(c.manifest.Notes, fmt.Sprintf("no group has the excluded name %.100q", name))
		}
	}
}

func joinNotes(notes []string) error {
	if len(notes) == 0 {
		return nil
	}
	return errors.New(strings.Join(notes, "; "))
}

func (c *cut) close() {
	for _, p := range c.providers {
		p.close()
	}
}

// attempt tries once to save the states.
func (c *cut) attempt(ctx context.Context) error {
	c.members = c.choose(ctx)
	err := cmp.Or(c.step(ctx, capture.Request{Op: capture.OpPrepare}), c.checkStarted())
	if err != nil {
		return err
	}
	m, limit := c.manifest, min(holdLimit<<min(c.expiries/expiriesPerStep, 8), capture.MaxHold)
	m.Consistent = true
	holdErr := c.step(ctx, capture.Request{Op: capture.OpHold, Limit: limit})
	m.Time = time.Now().UTC() // all leaders are held now
	err = c.step(ctx, capture.Request{Op: capture.OpRelease})
	if err = cmp.Or(holdErr, err); err != nil {
		return err
	}
	// A group that was created after the listing may have writes that precede the point in time.
	for _, now := range c.choose(ctx) {
		if !slices.ContainsFunc(c.members, func(was *member) bool { return was.ID == now.ID }) {
			return fmt.Errorf("%s was created during the backup", now.Name)
		}
	}
	return nil
}

// choose lists the groups, selects a provider for each, and records the other groups in the manifest.
func (c *cut) choose(ctx context.Context) (members []*member) {
	candidates, elsewhere := make(map[id.ID][]*member), make(map[id.ID]capture.Group)
	for i, p := range c.providers {
		l, err := p.list(ctx)
		if err == nil || c.listings[i].Joined == nil {
			c.listings[i] = l
		}
		for _, g := range c.listings[i].Joined { // the groups of a node that has stopped are still expected
			if err != nil && !c.failed(g.ID, p) {
				c.failures[g.ID] = append(c.failures[g.ID], failure{p, err.Error()})
			}
			candidates[g.ID] = append(candidates[g.ID], &member{g, p})
		}
		for _, g := range l.Elsewhere {
			elsewhere[g.ID] = g
		}
	}
	var omitted []Omitted
	for group, all := range candidates {
		delete(elsewhere, group)
		m, omission := c.chooseAmong(all)
		if m != nil {
			members = append(members, m)
		} else {
			omitted = append(omitted, omission)
		}
	}
	for group, g := range c.notRunning() {
		delete(elsewhere, group)
		omitted = append(omitted, c.omitStored(g))
	}
	for g := range maps.Values(elsewhere) {
		if !c.excludes(g) {
			omitted = append(omitted, Omitted{ID: g.ID, Name: names.Clean(g.Name), Reason: "it has members only on other nodes"})
		}
	}
	slices.SortFunc(members, compareMembers)
	slices.SortFunc(omitted, func(a, b Omitted) int { return cmp.Or(cmp.Compare(a.Name, b.Name), a.ID.Compare(b.ID)) })
	c.manifest.Omitted = omitted
	return members
}

// compareMembers sorts groups by name, with the logs last. Every other state keeps its replaced values in memory until it is
// written, while most of a log is on disk and can take long to copy.
func compareMembers(a, b *member) int {
	rank := func(m *member) int {
		if strings.HasPrefix(m.Name, "log ") {
			return 1
		}
		return 0
	}
	return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.Name, b.Name), a.ID.Compare(b.ID))
}

// chooseAmong selects one of the members of a group, or explains why the group is omitted. After a failure, it tries
// only members that are online, because the others would time out as well.
func (c *cut) chooseAmong(all []*member) (*member, Omitted) {
	g := all[0].Group
	if c.excludes(g) {
		return nil, Omitted{ID: g.ID, Name: g.Name, Reason: "it was excluded"}
	}
	if err := c.reject(g); err != nil {
		return nil, Omitted{ID: g.ID, Name: g.Name, Reason: err.Error(), Failed: true}
	}
	for _, m := range all {
		if m.Online && !c.failed(g.ID, m.provider) {
			return m, Omitted{}
		}
	}
	if failures := c.failures[g.ID]; len(failures) > 0 {
		return nil, Omitted{ID: g.ID, Name: g.Name, Reason: failures[len(failures)-1].reason, Failed: true}
	}
	return all[0], Omitted{}
}

func (c *cut) failed(group id.ID, p *provider) bool {
	return slices.ContainsFunc(c.failures[group], func(f failure) bool { return f.provider == p })
}

// step sends a request to all providers in parallel, each with its groups. It returns the first problem.
func (c *cut) step(ctx context.Context, req capture.Request) (err error) {
	members, results := make([][]*member, len(c.providers)), make([][]capture.Result, len(c.providers))
	var wg sync.WaitGroup
	for i, p := range c.providers {
		own := req
		for _, m := range c.members {
			if m.provider == p {
				members[i], own.Groups = append(members[i], m), append(own.Groups, m.ID)
			}
		}
		wg.Go(func() { results[i] = p.step(ctx, own) })
	}
	wg.Wait()
	onlyExpired := true
	for i := range results {
		for k, r := range results[i] {
			m := members[i][k]
			if r.Permanent {
				c.failures[m.ID] = append(c.failures[m.ID], failure{m.provider, r.Problem})
			}
			if r.Problem != "" {
				err, onlyExpired = cmp.Or(err, fmt.Errorf("%s: %s", m.Name, r.Problem)), onlyExpired && r.Expired
			}
		}
	}
	if err != nil && onlyExpired {
		c.expiries++
	}
	return err
}

// record tells the members that their groups have been saved.
func (c *cut) record(ctx context.Context) {
	for _, p := range c.providers {
		var groups []id.ID
		for _, m := range c.members {
			if m.provider == p && c.manifest.has(m.ID) {
				groups = append(groups, m.ID)
			}
		}
		p.record(ctx, groups, c.manifest.Time)
	}
}

// has reports whether the group is in Groups.
func (m *Manifest) has(group id.ID) bool {
	return slices.ContainsFunc(m.Groups, func(g Group) bool { return g.ID == group })
}

// firstFailure returns an error for the first group that could not be saved, or nil.
func (m *Manifest) firstFailure() error {
	for _, o := range m.Omitted {
		if o.Failed {
			return fmt.Errorf("cannot save %s: %s; exclude the group to save the others", o.Label(), o.Reason)
		}
	}
	return nil
}
