package member

import (
	"runtime"
	"testing"
	"time"
	"weak"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
)

// The frozen copy of a finished loop is garbage collected once the collection changes.
func TestFrozenCopyIsCollected(t *testing.T) {
	m := newStateMachine(engine.KindMap, new(instance))
	read := weak.Make(m.freeze())
	m.Apply(groups.ApplyContext{Index: 1}, replica.Command{})
	runtime.GC()
	if read.Value() != nil {
		t.Error("the frozen copy is still reachable")
	}
	runtime.KeepAlive(m)
}

// A node remembers the highest fencing token when its state machine is replaced.
func TestTokenSurvivesStateReset(t *testing.T) {
	own := new(instance)
	grant := replica.Command{Do: []replica.Op{{Act: replica.Grant, Value: "x"}}}
	newStateMachine(engine.KindLock, own).Apply(groups.ApplyContext{Index: 1, Time: time.Unix(1000, 0)}, grant)
	newStateMachine(engine.KindLock, own).Apply(groups.ApplyContext{Index: 1, Time: time.Unix(10, 0)}, grant)
	if got := own.Token.Load(); got != 1000*1e9 {
		t.Errorf("the highest token is %d", got)
	}
}

// A comparison of states stores nothing, so a snapshot that is due remains due.
func TestPeekLeavesSnapshotDue(t *testing.T) {
	m := newStateMachine(engine.KindLog, new(instance))
	m.instance.peakBytes.Store(1000)
	m.Peek()
	if m.instance.peakBytes.Load() != 1000 || m.frozen != nil {
		t.Error("Peek has recorded a snapshot, or has kept its copy")
	}
}
