package groups

import (
	"log/slog"
	"sync"

	"github.com/mosaik-go/mosaik/groups/internal/optional"
	"github.com/mosaik-go/mosaik/internal/base/panics"
)

// lifetimes calls CloseState on the instances of one Join, each when it is no longer in use. It is nil unless the state machine has
// that method. Its methods are safe for concurrent use, also on nil.
type lifetimes struct {
	log      *slog.Logger
	unclosed sync.WaitGroup // instances whose CloseState has not returned

	mu    sync.Mutex // guards owned, and the users of each lifetime
	owned map[*lifetime]struct{}
}

// lifetime belongs to one instance. The group owns the instance until discard, and other goroutines use it between acquire and release.
// All methods accept nil, which stands for an instance that needs no closing.
type lifetime struct {
	all     *lifetimes
	machine any
	users   int // queries and views
}

// newLifetimes returns the lifetimes for instances like machine.
func newLifetimes(machine any, log *slog.Logger) *lifetimes {
	if optional.Close(machine) == nil {
		return nil
	}
	return &lifetimes{log: log, owned: make(map[*lifetime]struct{})}
}

// start returns the lifetime of a new instance. It must not be called during or after close.
func (ls *lifetimes) start(machine any) *lifetime {
	if ls == nil || optional.Close(machine) == nil {
		return nil
	}
	l := &lifetime{all: ls, machine: machine}
	ls.unclosed.Add(1)
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.owned[l] = struct{}{}
	return l
}

// close discards all instances, including those that were restored and never installed, and waits until they are closed.
func (ls *lifetimes) close() {
	if ls == nil {
		return
	}
	ls.mu.Lock()
	for l := range ls.owned {
		l.discardLocked()
	}
	ls.mu.Unlock()
	ls.unclosed.Wait()
}

// acquire keeps the instance open until release. It returns false if the instance was discarded.
func (l *lifetime) acquire() bool {
	if l == nil {
		return true
	}
	l.all.mu.Lock()
	defer l.all.mu.Unlock()
	if !l.ownedLocked() {
		return false
	}
	l.users++
	return true
}

// release ends a use that acquire has started.
func (l *lifetime) release() {
	if l == nil {
		return
	}
	l.all.mu.Lock()
	defer l.all.mu.Unlock()
	l.users--
	l.closeIfUnusedLocked()
}

// discard ends the group's use of the instance. It is idempotent, and does not block.
func (l *lifetime) discard() {
	if l == nil {
		return
	}
	l.all.mu.Lock()
	defer l.all.mu.Unlock()
	l.discardLocked()
}

func (l *lifetime) discardLocked() {
	if l.ownedLocked() {
		delete(l.all.owned, l)
		l.closeIfUnusedLocked()
	}
}

func (l *lifetime) ownedLocked() bool {
	_, owned := l.all.owned[l]
	return owned
}

// closeIfUnusedLocked calls CloseState in the background, because the last user may be the group's loop or may hold the state
// machine's lock.
func (l *lifetime) closeIfUnusedLocked() {
	if l.users > 0 || l.ownedLocked() {
		return
	}
	go func() {
		defer l.all.unclosed.Done()
		closeState(l.machine, l.all.log)
	}()
}

// closeState calls CloseState if machine has that method, and logs an error or a panic.
func closeState(machine any, log *slog.Logger) {
	closeMachine := optional.Close(machine)
	if closeMachine == nil {
		return
	}
	var err error
	if p := panics.Isolate(func() { err = closeMachine() }); p != nil {
		p.Log(log, "CloseState of the state machine panicked")
	} else if err != nil {
		log.Error("CloseState of the state machine failed", "err", err)
	}
}

// usingView is a view that keeps its instance open.
type usingView struct {
	View
	life *lifetime
}

// keepOpen returns a view that keeps the instance open until it is released. Only the goroutine that could discard the instance may
// call it.
func (l *lifetime) keepOpen(v View) View {
	if l == nil || !l.acquire() {
		return v
	}
	return usingView{v, l}
}

func (v usingView) Release() {
	defer v.life.release() // also if Release panics
	v.View.Release()
}
