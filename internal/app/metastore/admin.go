package metastore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/policy/diagnose"
	"github.com/mosaik-go/mosaik/status"
)

// MaxCollections limits the run-time collections of a network, including deleted collections that are still open.
const MaxCollections = 500

// These errors report that a call had no effect.
var (
	ErrNotFound = errors.New("does not exist")
	ErrExists   = errors.New("already exists with other settings")
	ErrFlagged  = errors.New(`is given by a flag of "mosaik node", so it cannot be changed or deleted at run time`)
	ErrTooMany  = fmt.Errorf("a network can have at most %d run-time collections, including deleted collections that the nodes keep for programs", MaxCollections)
)

// Definition describes a collection of the storage nodes.
type Definition struct {
	Kind   string `json:"kind"`
	Name   string `json:"name"`
	Source string `json:"source"` // "runtime", or "flag" if a flag of "mosaik node" names the collection
	State  string `json:"state"`  // "creating" or "ready"
	Values string `json:"values,omitempty"`
	// The following settings are nil if they have never been configured at run time.
	Quota     *int64   `json:"quota,omitempty"`
	Bound     *int     `json:"bound,omitempty"`
	Policy    *Policy  `json:"policy,omitempty"`
	KeepBytes *int64   `json:"keep_bytes,omitempty"`
	KeepFor   *float64 `json:"keep_for_ms,omitempty"`
}

func flagDefinition(key Key) Definition {
	return Definition{Kind: key.Kind, Name: key.Name, Source: "flag", State: "ready"}
}

func definitionOf(m *recordMap, key Key, r *record) Definition {
	c := r.Config
	d := Definition{key.Kind, key.Name, "runtime", "ready", c.Values, c.Quota, c.Bound, c.Policy, c.KeepBytes, c.KeepFor}
	if r.State == stateCreating {
		d.State = "creating"
	}
	if isFlagged(m, r) {
		d.Source = "flag"
	}
	return d
}

// isFlagged reports whether a current member of the map has the collection among its flags.
func isFlagged(m *recordMap, r *record) bool {
	return len(r.Flagged) > 0 && slices.ContainsFunc(m.Status().Group.Members, func(member groups.Member) bool {
		return slices.Contains(r.Flagged, member.Peer)
	})
}

// List returns the run-time collections, and the collections that the reachable storage nodes have as flags. They are
// sorted by name.
func (s *Store) List(ctx context.Context) ([]Definition, error) {
	if err := s.awaitStorageNode(ctx); err != nil {
		return nil, err
	}
	if err := s.Sync(ctx); err != nil {
		return nil, err
	}
	replicated, err := s.replicated(ctx) // before the read, so that a new run-time collection is not mistaken for a flag
	if err != nil {
		return nil, err
	}
	m, err := s.read(ctx)
	if err != nil {
		return nil, err
	}
	all := []Definition{}
	for key, r := range recordsIn(m) {
		delete(replicated, key)
		if r.exists() {
			all = append(all, definitionOf(m, key, &r))
		}
	}
	for key := range replicated {
		all = append(all, flagDefinition(key))
	}
	slices.SortFunc(all, func(a, b Definition) int {
		return cmp.Or(strings.Compare(a.Name, b.Name), strings.Compare(a.Kind, b.Kind))
	})
	return all, nil
}

// Get returns the definition of a collection, or an error that wraps [ErrNotFound].
func (s *Store) Get(ctx context.Context, key Key) (Definition, error) {
	if err := s.awaitStorageNode(ctx); err != nil {
		return Definition{}, err
	}
	var replicated map[Key]bool // nil until the storage nodes have been asked
	for {
		m, err := s.read(ctx)
		if err != nil {
			return Definition{}, err
		}
		var r record
		if m != nil {
			r, _ = m.Get(key.mapKey())
		}
		switch {
		case r.exists():
			return definitionOf(m, key, &r), nil
		case r.State == 0 && replicated[key]:
			return flagDefinition(key), nil
		case r.State != 0 || replicated != nil:
			return Definition{}, fmt.Errorf("the %v %w", key, ErrNotFound)
		}
		replicated, err = s.replicated(ctx)
		if err != nil {
			return Definition{}, err
		}
	}
}

// Create creates a collection, and waits until all reachable storage nodes replicate it. It succeeds if the collection
// exists and has the given settings, and fails with [ErrExists] if it has others.
//
// A collection that has been deleted starts empty, unless a backup of it was restored into the stores of the nodes. Otherwise Create keeps the data that programs or the stores of the
// nodes have under its name.
func (s *Store) Create(ctx context.Context, key Key, config Config) (Definition, error) {
	k := jsoncollection.KindOf(key.Kind)
	if err := config.check(k); err != nil {
		return Definition{}, err
	}
	if s.awaitNewNetwork(ctx) { // Opening the map ends the search for it.
		if _, err := s.write(ctx); err != nil {
			return Definition{}, err
		}
	}
	d, err := s.Get(ctx, key)
	for errors.Is(err, ErrUnavailable) && !s.required.Load() && !s.view.Load().synced && backoff.Sleep(ctx, probeInterval) {
		d, err = s.Get(ctx, key) // The nodes of a new network may still be starting.
	}
	switch existing := (Config{d.Values, d.Quota, d.Bound, d.Policy, d.KeepBytes, d.KeepFor}); {
	case err == nil && !existing.includes(config):
		return d, fmt.Errorf("the %v %w", key, ErrExists)
	case err == nil && d.Source == "flag":
		return d, nil
	case err != nil && !errors.Is(err, ErrNotFound):
		return d, err
	}
	m, err := s.write(ctx)
	if err != nil {
		return d, err
	}
	if r, _ := m.Get(key.mapKey()); r.State == stateRemoved {
		s.awaitClosed(ctx, m, key) // a node that still has the previous history open would pass it on
	}
	adopted, open := s.usedByProgram(key), s.countOpen(m)
	r, err := update(ctx, m, key, func(r *record) error {
		isOpen := r.isOpen()
		switch {
		case r.exists() && r.Config.includes(config):
			return errUnchanged
		case r.exists():
			return fmt.Errorf("the %v %w", key, ErrExists)
		case !isOpen && open >= MaxCollections:
			return ErrTooMany
		}
		r.revise()
		if !isOpen {
			r.Epoch, r.Adopted = r.Revision, adopted
		}
		r.Recreated, r.State, r.Config, r.PolicyChanged = r.State != 0, stateCreating, config, config.Policy != nil
		if !k.IsLock {
			r.Config.Values = cmp.Or(config.Values, ValuesJSON)
		}
		return nil
	})
	if err != nil || r.State == stateActive && d.State == "ready" {
		return d, err
	}
	if d, err = s.awaitDefinition(ctx, m, key, r.Revision); err == nil {
		group := s.groupOf(key)
		s.awaitPeers(ctx, m.Version(), func(n *status.Node) bool { return hasJoined(groupIn(n, group)) })
	}
	return d, err
}

// Configure changes the settings that are set in change, and waits until the collection has them.
func (s *Store) Configure(ctx context.Context, key Key, change Config) (Definition, error) {
	m, r, err := s.openForChange(ctx, key)
	if err == nil && r.State == stateCreating { // the creation may clear the collection, so it must be applied alone
		_, err = s.awaitDefinition(ctx, m, key, r.Revision)
	}
	if err == nil {
		change, err = s.withCurrentRetention(ctx, key, &r, change)
	}
	policyApplied := false
	if err == nil {
		policyApplied, err = s.changeProgramPolicy(ctx, key, &r, change)
	}
	if err != nil {
		return Definition{}, err
	}
	r, err = update(ctx, m, key, func(r *record) error {
		config, err := r.configWith(key, change)
		if err != nil {
			return err
		}
		r.revise()
		r.Config, r.PolicyChanged = config, r.PolicyChanged || (change.Policy != nil && !policyApplied)
		return nil
	})
	if err != nil {
		return Definition{}, err
	}
	d, err := s.awaitDefinition(ctx, m, key, r.Revision)
	if err == nil {
		s.awaitReplicas(ctx, m, key)
	}
	return d, err
}

// configWith returns the settings after a change, or an error if the change is not allowed.
func (r *record) configWith(key Key, change Config) (Config, error) {
	config := r.Config.with(change)
	switch err := config.check(jsoncollection.KindOf(key.Kind)); {
	case err != nil:
		return config, err
	case r.State != stateActive:
		return config, fmt.Errorf("the %v %w", key, ErrNotFound)
	case config.Values != r.Config.Values:
		return config, invalidf("the types of a collection cannot be changed")
	}
	return config, nil
}

// Delete deletes a collection, and returns false if it did not exist. When Delete returns, the collection is empty. The
// storage nodes have also deleted it from their stores, unless one of its members is down or is a program. In that case
// they do so later. If a program has stored the collection, they do so only after [Store.ForgetPrograms].
func (s *Store) Delete(ctx context.Context, key Key) (bool, error) {
	m, _, err := s.openForChange(ctx, key)
	if m == nil && errors.Is(err, ErrNotFound) {
		return false, nil
	}
	if m == nil {
		return false, err
	}
	existed := false
	r, err := update(ctx, m, key, func(r *record) error {
		existed = r.exists()
		if !existed {
			return errUnchanged // an earlier attempt may still be in progress
		}
		r.revise()
		r.State, r.Config, r.PolicyChanged = stateDeleting, Config{}, false
		return nil
	})
	if err == nil && r.State == stateDeleting {
		r, err = s.awaitApplied(ctx, m, key, r.Revision)
	}
	switch {
	case err != nil:
	case r.State == stateRemoved:
		s.awaitClosed(ctx, m, key)
	case r.State == stateCleared:
		s.awaitPeers(ctx, m.Version(), nil)
	}
	return existed, err
}

// openForChange returns the map and the record of a run-time collection. If the collection does not exist, the error
// wraps ErrNotFound, and the map is nil only if the map does not exist either. After other errors, the map is nil.
func (s *Store) openForChange(ctx context.Context, key Key) (*recordMap, record, error) {
	d, err := s.Get(ctx, key)
	v := s.view.Load()
	switch {
	case err == nil && d.Source == "flag":
		return nil, record{}, fmt.Errorf("the %v %w", key, ErrFlagged)
	case err != nil && (!errors.Is(err, ErrNotFound) || !v.synced):
		return nil, record{}, err
	case !v.synced:
		return nil, record{}, s.unavailable()
	}
	r, _ := v.records.Get(key.mapKey())
	return v.records, r, err
}

// awaitApplied waits until the storage nodes have applied a revision, and returns the current record.
func (s *Store) awaitApplied(ctx context.Context, m *recordMap, key Key, revision uint64) (r record, err error) {
	_, err = s.await(ctx, func(*view) bool {
		r, _ = m.Get(key.mapKey())
		return r.Applied >= revision
	})
	if err != nil {
		return r, fmt.Errorf("%w: the change of the %v is recorded, and the nodes keep trying to apply it; their logs and %s show why they cannot",
			groups.ErrOutcomeUnknown, key, diagnose.Command("status %s", node.Of(s.net).NetworkName))
	}
	return r, nil
}

// awaitDefinition is like awaitApplied for a collection that should exist afterwards.
func (s *Store) awaitDefinition(ctx context.Context, m *recordMap, key Key, revision uint64) (Definition, error) {
	r, err := s.awaitApplied(ctx, m, key, revision)
	if err == nil && !r.exists() {
		err = fmt.Errorf("the %v %w: it was deleted in the meantime", key, ErrNotFound)
	}
	return definitionOf(m, key, &r), err
}

// awaitReplicas waits until the reachable storage nodes have applied the current log of a collection. Each of them
// enforces the quota according to its own replica.
func (s *Store) awaitReplicas(ctx context.Context, m *recordMap, key Key) {
	group, applied := s.groupOf(key), uint64(0)
	for _, n := range s.statusOf(ctx, s.storageNodes()) {
		applied = max(applied, valueOf(groupIn(&n, group)).Applied)
	}
	s.awaitPeers(ctx, m.Version(), func(n *status.Node) bool { return valueOf(groupIn(n, group)).Applied >= applied })
}

// awaitClosed waits until the reachable storage nodes have closed a removed collection, or it is created again.
func (s *Store) awaitClosed(ctx context.Context, m *recordMap, key Key) {
	group := s.groupOf(key)
	s.awaitPeers(ctx, m.Version(), func(n *status.Node) bool {
		r, _ := m.Get(key.mapKey())
		return r.State != stateRemoved || groupIn(n, group) == nil
	})
}

// Lookup returns what the local replica of the map knows about a collection, without I/O. exists is set for a run-time
// collection that is ready. deleted is set if the collection has been deleted or is still being created, so that its
// group, if it has one, must not be used.
func (s *Store) Lookup(key Key) (exists, deleted bool) {
	v := s.view.Load()
	if v.records == nil || v.isNew || v.records.Version() == 0 { // a store can have the map without any state
		return false, false
	}
	switch r, _ := v.records.Get(key.mapKey()); r.State {
	case 0:
		return false, false
	case stateActive:
		return true, false
	case stateCreating:
		return false, r.Recreated || !r.Adopted
	case stateRemoved:
		return false, !s.usedByProgram(key)
	default:
		return false, true
	}
}

// Sync waits until [Store.Lookup] reflects all changes that were made before the call.
func (s *Store) Sync(ctx context.Context) error {
	_, err := s.read(ctx)
	return err
}
