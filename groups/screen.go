package groups

import (
	"slices"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/internal/bridge/grouphistory"
)

// Effects implements core.Auditor.
func (a *adapter[C, Q, R]) Effects() grouphistory.EffectRecorder {
	if m := a.merger.Load(); m != nil {
		return *m
	}
	return nil
}

// NewScreen implements core.Auditor.
func (a *adapter[C, Q, R]) NewScreen(afterRecovery bool) core.Screen {
	m, c := a.merger.Load(), a.payloads.codec
	return &callScreen[C]{(*m).NewScreen(afterRecovery), payloadReader[C]{codec: c}, portableHeader(c)}
}

// callScreen adapts the screen of a state machine to the engine, which handles only encoded calls.
type callScreen[C any] struct {
	screen   grouphistory.Screen[C]
	payloads payloadReader[C]
	header   []byte // describes this program's command type to any history
}

// Observes implements core.Screen.
func (s *callScreen[C]) Observes() bool { return s.screen.Observes() }

// Unalign implements core.Screen.
func (s *callScreen[C]) Unalign() { s.screen.Unalign() }

// Observe implements core.Screen.
func (s *callScreen[C]) Observe(call *core.Item) {
	var commands []C
	if call == nil || s.payloads.appendCommands(&commands, call) != nil {
		s.screen.Observe(nil)
		return
	}
	for i := range commands {
		s.screen.Observe(&commands[i])
	}
}

// Filter implements core.Screen.
func (s *callScreen[C]) Filter(call *core.Item) []byte {
	var commands []C
	if s.payloads.appendCommands(&commands, call) != nil {
		return call.Payload // every member skips the call
	}
	changed := false
	for i := range commands {
		changed = s.screen.Filter(&commands[i]) || changed
	}
	if !changed {
		return call.Payload
	}
	payload, err := encodeCommands(s.payloads.codec, slices.Clone(s.header), commands)
	if err != nil {
		return slices.Clone(s.header) // a call without its commands is malformed, so every member skips it
	}
	return payload
}
