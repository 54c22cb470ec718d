package collections

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// instance is the node's part in a collection, shared by all handles to it. The machine is replaced when the node fetches
// a new copy; the instance stays.
type instance struct {
	kind     kind
	name     string
	secret   bool        // it has one, see [WithSecret]
	tickets  bool        // see [RequireTicket]
	observes atomic.Bool // no handle so far is one that votes: the node has no vote, and cannot create the collection

	token   atomic.Uint64 // the highest fencing token that this node knows of, in any history of the collection
	numbers numbers
	usage   usage
	memory  memoryWatch
	pushing atomic.Int64  // rows that this node is pushing to a queue
	taking  chan struct{} // semaphore of the handles' takers, see taker.execute

	mu    sync.Mutex               // guards changes of views, types.handles and open
	views atomic.Pointer[[]*types] // with which the open handles use the collection; nil: none was opened yet
	open  map[*collection]struct{}
}

// saw notes a fencing token.
func (i *instance) saw(token uint64) {
	for known := i.token.Load(); token > known && !i.token.CompareAndSwap(known, token); known = i.token.Load() {
	}
}

// viewsOf returns the views that instance.views holds.
func viewsOf(p *[]*types) []*types {
	if p == nil {
		return nil
	}
	return *p
}

// enter adds a handle. The result is the types that it uses: handles with the same Go types share them, and their index. It
// fails if handles of this node have types that do not fit.
func (i *instance) enter(handle *collection, t *types) (*types, error) {
	i.mu.Lock()
	defer i.mu.Unlock()
	all, own, use := viewsOf(i.views.Load()), t.row(), t
	for _, v := range all {
		if other := v.row(); own != nil && other != nil {
			s := replica.Schema{Key: other.Key, Rank: other.Rank, Types: []string{other.Value}}
			if err := s.Misfit(*own); err != nil {
				return nil, fmt.Errorf("%w on this node: %w", ErrTypeMismatch, err)
			}
		}
		if v.pair == t.pair && !t.json {
			use = v
		}
	}
	if i.open == nil {
		i.open, i.taking = make(map[*collection]struct{}), make(chan struct{}, 1)
	}
	i.open[handle] = struct{}{}
	if use.handles++; use.handles == 1 {
		all = append(slices.Clip(all), use)
		i.views.Store(&all)
	}
	return use, nil
}

// leave removes a handle. It reports whether it was the last with its types, and whether it was the last of all.
func (i *instance) leave(handle *collection, t *types) (unused, last bool) {
	i.mu.Lock()
	defer i.mu.Unlock()
	delete(i.open, handle)
	if t.handles--; t.handles == 0 {
		rest := slices.DeleteFunc(slices.Clone(viewsOf(i.views.Load())), func(v *types) bool { return v == t })
		i.views.Store(&rest)
	}
	return t.handles == 0, len(i.open) == 0
}

// inUse reports whether a handle is open.
func (i *instance) inUse() bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	return len(i.open) > 0
}

// teach tells the views what they have to know of the state.
func (m *machine) teach() {
	for _, v := range viewsOf(m.instance.views.Load()) {
		v.learn(m.data.Schema())
	}
	m.instance.saw(m.data.Token())
	m.instance.numbers.elements.Set(int64(m.data.Len()))
	m.instance.usage.size.Set(m.data.Size())
	m.instance.usage.quota.Set(m.data.Quota())
	m.instance.memory.observe(m.data.Size())
}
