package member

import (
	"sync"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/bridge/collectionadmin"
	"github.com/mosaik-go/mosaik/internal/bridge/grouphistory"
)

// maxEffects is the number of commands that an effectLog remembers, in 64 KiB.
const maxEffects = 1 << 18

// effectLog is a ring buffer with the effects of the latest commands, in two bits each. The zero value is empty. It is safe
// for concurrent use.
type effectLog struct {
	mu          sync.Mutex // guards all following fields
	first, next uint64     // the recorded versions are first to next-1; only the last maxEffects of them are kept
	bits        []byte
}

// add records the effect of the command with a version.
func (l *effectLog) add(version uint64, e grouphistory.Effect) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if version != l.next { // a snapshot or an undecodable command has left a gap
		l.first = version
	}
	l.next = version + 1
	at, shift := l.locate(version)
	if at == len(l.bits) {
		l.bits = append(l.bits, 0)
	}
	l.bits[at] = l.bits[at]&^(3<<shift) | byte(e)<<shift
}

func (l *effectLog) get(version uint64) grouphistory.Effect {
	l.mu.Lock()
	defer l.mu.Unlock()
	kept := version >= l.first && version < l.next && l.next-version <= maxEffects
	if !kept {
		return grouphistory.EffectUnknown
	}
	at, shift := l.locate(version)
	return grouphistory.Effect(l.bits[at] >> shift & 3)
}

func (l *effectLog) locate(version uint64) (at int, shift uint64) {
	slot := (version - l.first) % maxEffects
	return int(slot / 4), slot % 4 * 2
}

var _ grouphistory.Merger[replica.Command] = (*stateMachine)(nil)

// Effect implements grouphistory.EffectRecorder.
func (m *stateMachine) Effect(index uint64) grouphistory.Effect { return m.effects.get(index) }

// NewScreen implements grouphistory.Merger.
func (m *stateMachine) NewScreen(afterRecovery bool) grouphistory.Screen[replica.Command] {
	s := &replica.Screen{Kind: m.kind.Rows, Lock: m.kind.IsLock(), AfterRecovery: afterRecovery}
	if m.isMetastore() {
		s.Definitions = collectionadmin.DefinitionPrefix // the ordered form of a string starts with its plain text
	}
	return s
}

// Restorable implements grouphistory.Collection. The metastore holds no data of users.
func (m *stateMachine) Restorable() bool { return !m.isMetastore() }

// Transient implements grouphistory.Collection.
func (m *stateMachine) Transient() bool { return m.kind.IsLock() }

func (m *stateMachine) isMetastore() bool {
	return m.kind == engine.KindMap && m.instance.Name == collectionadmin.MetastoreName
}
