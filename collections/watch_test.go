package collections_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/testnet"
)

// nextChanges formats the next n changes after a version, and returns the position from which to resume.
func nextChanges(t *testing.T, r *collections.MapReader[int, int], from collections.Version, n int) (string, collections.Version) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var out []string
	for c := range r.Watch(ctx, from) {
		text := fmt.Sprintf("%v %d=%d", c.Kind, c.Key, c.New)
		if c.Kind == collections.Reset || c.Kind == collections.Cleared {
			text = c.Kind.String()
		}
		out, from = append(out, text), c.Resume
		if len(out) == n {
			return strings.Join(out, ", "), from
		}
	}
	t.Fatalf("after %d changes: %v: %v", len(out), out, ctx.Err())
	return "", 0
}

func checkChanges(t *testing.T, r *collections.MapReader[int, int], from collections.Version, want string) collections.Version {
	t.Helper()
	got, next := nextChanges(t, r, from, strings.Count(want, ",")+1)
	if got != want {
		t.Errorf("watched %s, want %s", got, want)
	}
	return next
}

// A Watch resumes where the previous loop stopped: on the same node, on another node, and after a restart.
func TestWatchResumes(t *testing.T) {
	t.Parallel()
	withSim(t, 3, func(t *testing.T, net *testnet.Sim) {
		m := intMap(t, net.Node(0), "m")
		other := intMap(t, net.Node(1), "m")
		r := intMapReader(t, net.Node(2), "m")
		mustWrite[int](t)(m.PutAll(t.Context(), parsePairs[int, int]([]string{"1=1", "2=2", "3=3"})))
		at := checkChanges(t, r, 0, "put 1=1, put 2=2, put 3=3")
		mustWrite[int](t)(m.Put(t.Context(), 4, 4))
		mustWrite[int](t)(m.Delete(t.Context(), 1))
		mustWrite[int](t)(m.Clear(t.Context()))
		at = checkChanges(t, r, at, "put 4=4, deleted 1=0")
		if again := checkChanges(t, &other.MapReader, at, "cleared"); again <= at {
			t.Errorf("the resume position went from %d to %d", at, again)
		}
		net.Kill(2)
		o := mustWrite[int](t)(m.Put(t.Context(), 5, 5))
		r = intMapReader(t, net.Restart(2), "m")
		waitVersion(t, o.Version, r)
		at = checkChanges(t, r, at, "cleared, put 5=5")

		// Resuming in the middle of a write repeats all changes of that write.
		mustWrite[int](t)(m.PutAll(t.Context(), parsePairs[int, int]([]string{"6=6", "7=7", "8=8"})))
		middle := checkChanges(t, r, at, "put 6=6, put 7=7")
		checkChanges(t, &m.MapReader, middle, "put 6=6, put 7=7, put 8=8")

		// Resuming in the middle of the initial elements repeats all of them after a Reset.
		begin := checkChanges(t, r, 0, "put 5=5, put 6=6")
		mustWrite[int](t)(m.Delete(t.Context(), 5))
		checkChanges(t, &m.MapReader, begin, "reset, put 6=6, put 7=7, put 8=8")
	})
}

// A loop gets a Reset and the current elements if its changes are no longer retained, or if its node installs a
// snapshot while it runs.
func TestWatchResets(t *testing.T) {
	t.Parallel()
	withSim(t, 4, func(t *testing.T, net *testnet.Sim) {
		few := shortRetention(100)
		m := mustOpen[*collections.Map[int, int]](t)(collections.NewMap[int, int](net.Node(0), "m", few))
		mustOpen[*collections.Map[int, int]](t)(collections.NewMap[int, int](net.Node(1), "m", few))
		r := mustOpen[*collections.MapReader[int, int]](t)(collections.NewMapReader[int, int](net.Node(2), "m", few))
		o := mustWrite[int](t)(m.Put(t.Context(), 1, 1))
		waitVersion(t, o.Version, r)
		at := checkChanges(t, r, 0, "put 1=1")

		changes := make(chan string)
		go func() {
			defer close(changes)
			for c := range r.Watch(t.Context(), at) {
				changes <- fmt.Sprintf("%v %d", c.Kind, c.Key)
			}
		}()
		net.Isolate(2)
		for i := range 50 { // more entries than the logs retain
			mustWrite[int](t)(m.Put(t.Context(), 2, i))
		}
		time.Sleep(time.Minute) // the other members stop waiting for the isolated node
		mustWrite[int](t)(m.Delete(t.Context(), 1))
		net.Heal()
		for _, want := range []string{"reset 0", "put 2"} {
			if got := <-changes; got != want {
				t.Errorf("got %s, want %s", got, want)
			}
		}
		late := mustOpen[*collections.MapReader[int, int]](t)(collections.NewMapReader[int, int](net.Node(3), "m", few))
		end := checkChanges(t, late, at, "reset, put 2=49")

		// An empty collection yields only the Reset, and a loop can resume from it.
		mustWrite[int](t)(m.Clear(t.Context()))
		late.Close()
		time.Sleep(time.Minute) // the members drop the snapshot from before the Clear
		late = mustOpen[*collections.MapReader[int, int]](t)(collections.NewMapReader[int, int](net.Node(3), "m", few))
		end = checkChanges(t, late, end, "reset")
		mustWrite[int](t)(m.Put(t.Context(), 3, 3))
		checkChanges(t, late, end, "put 3=3")
		r.Close()
		for range changes { // wait for the loop to exit
		}
	})
}

// A loop that resumes on a node without a replica waits for the node to catch up, and then gets the missed changes.
func TestWatchResumesEarly(t *testing.T) {
	t.Parallel()
	withNet(t, 2, func(t *testing.T, net *testnet.Net) {
		m := intMap(t, net.Node(0), "m")
		mustWrite[int](t)(m.Put(t.Context(), 1, 1))
		at := checkChanges(t, &m.MapReader, 0, "put 1=1")
		mustWrite[int](t)(m.Put(t.Context(), 2, 2))
		r, err := collections.NewMapReader[int, int](net.Node(1), "m")
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		checkChanges(t, r, at, "put 2=2")
	})
}

// If all nodes have stopped and the collection was bootstrapped again, a resumed loop gets a Reset and the current
// elements, because versions of different histories are unrelated.
func TestWatchResetsInNewHistory(t *testing.T) {
	t.Parallel()
	for what, writes := range map[string]int{"shorter": 3, "longer": 30} {
		withSim(t, 1, func(t *testing.T, net *testnet.Sim) {
			m := intMap(t, net.Node(0), "m")
			for i := range 10 {
				mustWrite[int](t)(m.Put(t.Context(), 1, i))
			}
			at := checkChanges(t, &m.MapReader, 0, "put 1=9")
			net.Kill(0)
			m = intMap(t, net.Restart(0), "m")
			for i := range writes {
				mustWrite[int](t)(m.Put(t.Context(), 2, i))
			}
			at = checkChanges(t, &m.MapReader, at, fmt.Sprintf("reset, put 2=%d", writes-1))
			mustWrite[int](t)(m.Put(t.Context(), 3, 3))
			checkChanges(t, &m.MapReader, at, "put 3=3")
			if t.Failed() {
				t.Fatalf("the new history is %s", what)
			}
		})
	}
}

// Each kind of change has the expected name and values.
func TestWatchKinds(t *testing.T) {
	t.Parallel()
	withNet(t, 1, func(t *testing.T, net *testnet.Net) {
		ctx := t.Context()
		v := mustOpen[*collections.Vec[string]](t)(collections.NewVec[string](net.Node(0), "v"))
		begin := mustWrite[string](t)(v.PushBack(ctx, "b")).Version
		mustWrite[string](t)(v.PushFront(ctx, "a"))
		mustWrite[string](t)(v.Set(ctx, 1, "c"))
		mustWrite[string](t)(v.Swap(ctx, 0, 1))
		mustWrite[int](t)(v.Truncate(ctx, 1))
		mustWrite[int](t)(v.Clear(ctx))
		var got []string
		for c := range v.Watch(ctx, begin) {
			got = append(got, fmt.Sprintf("%v %d %s/%s", c.Kind, c.At, c.New, c.Old))
			if c.Kind == collections.Cleared {
				break
			}
		}
		if want := "[inserted 0 a/ replaced 1 c/b replaced 0 c/a replaced 1 a/c removed 1 /a cleared 0 /]"; fmt.Sprint(got) != want {
			t.Errorf("a list: %v", got)
		}

		q := mustOpen[*collections.PriorityQueue[int, string, int]](t)(collections.NewPriorityQueue[int, string, int](net.Node(0), "q", collections.Bounded(2)))
		begin = mustWrite[int](t)(q.Push(ctx, 1, "a", 10)).Version
		mustWrite[int](t)(q.Push(ctx, 2, "b", 20))
		mustWrite[int](t)(q.SetPriority(ctx, "a", 3))
		mustWrite[int](t)(q.Push(ctx, 4, "c", 30))
		mustWrite[int](t)(q.Remove(ctx, "c"))
		got = nil
		for c := range q.Watch(ctx, begin) {
			got = append(got, fmt.Sprintf("%v %s %v/%v", c.Kind, c.Key, c.New, c.Old))
			if c.Kind == collections.Deleted {
				break
			}
		}
		want := "[put b {2 b 20}/{0  0} put a {3 a 10}/{1 a 10} put c {4 c 30}/{0  0} evicted b {0  0}/{2 b 20} deleted c {0  0}/{4 c 30}]"
		if fmt.Sprint(got) != want {
			t.Errorf("a queue: %v", got)
		}
	})
}

// The methods of When return when their condition holds, the context is done or the handle is closed.
func TestWhen(t *testing.T) {
	t.Parallel()
	withSim(t, 2, func(t *testing.T, net *testnet.Sim) {
		m := intMap(t, net.Node(0), "m")
		r := intMapReader(t, net.Node(1), "m")
		o := mustWrite[int](t)(m.Put(t.Context(), 1, 1))
		waitVersion(t, o.Version, r)

		updated := make(chan collections.Version)
		go func() {
			v, err := r.When().Updated(t.Context())
			if err != nil {
				t.Error(err)
			}
			updated <- v
		}()
		time.Sleep(time.Second)
		mustWrite[int](t)(m.Delete(t.Context(), 9)) // changes nothing
		time.Sleep(time.Second)
		select {
		case <-updated:
			t.Error("Updated returned for a write that changed nothing")
		default:
		}
		if o := mustWrite[int](t)(m.Put(t.Context(), 2, 2)); <-updated != o.Version {
			t.Error("Updated did not return the version of the write")
		}

		short, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		for what, wait := range map[string]func() error{
			"Reaches": func() error { return r.When().Reaches(short, o.Version+1000) },
			"Offline": func() error { return r.When().Offline(short) },
			"Updated": func() error { _, err := r.When().Updated(short); return err },
		} {
			if err := wait(); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("%s: %v", what, err)
			}
		}
		net.Isolate(0)
		if err := r.When().Offline(t.Context()); err != nil {
			t.Error(err)
		}
		if v, ok := r.Get(1); !ok || v != 1 {
			t.Error("a partitioned reader lost its replica")
		}
		net.Heal()
		waitOnline(t, r)

		ended := make(chan error)
		go func() { ended <- r.When().Offline(t.Context()) }()
		time.Sleep(time.Second)
		r.Close()
		if err := <-ended; !errors.Is(err, collections.ErrClosed) {
			t.Errorf("a wait when the handle closes: %v", err)
		}
	})
}

// A loop starts on an empty collection and stops in the middle of the first write. When it resumes, it gets a Reset
// before the elements.
func TestWatchResumesWithinFirstWrite(t *testing.T) {
	t.Parallel()
	withNet(t, 2, func(t *testing.T, net *testnet.Net) {
		r, err := collections.NewVecReader[int](net.Node(0), "v")
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		kinds := make(chan collections.ChangeKind)
		go func() {
			var from collections.Version
			for range 2 {
				for c := range r.Watch(t.Context(), from) {
					from = c.Resume
					kinds <- c.Kind
					break
				}
			}
		}()
		time.Sleep(time.Second) // let the loop start waiting
		v := mustOpen[*collections.Vec[int]](t)(collections.NewVec[int](net.Node(1), "v"))
		mustWrite[int](t)(v.Extend(t.Context(), 1, 2, 3))
		if first, second := <-kinds, <-kinds; first != collections.Inserted || second != collections.Reset {
			t.Errorf("the loops start with %v and %v", first, second)
		}
	})
}
