package wire

import "github.com/mosaik-go/mosaik/internal/wirefmt"

const (
	kindPulse  byte = 24
	kindPulsed byte = 25
)

// Pulse is the heartbeat of a leader that has nothing to tell: no entry, commit or read goes with it. Drivers carry the
// pulses of many groups in one frame.
type Pulse struct {
	Member uint64 // the leader
	Term   uint64
}

// Pulsed answers a Pulse of the term.
type Pulsed struct{ Term uint64 }

func (*Pulse) kind() byte  { return kindPulse }
func (*Pulsed) kind() byte { return kindPulsed }

// Fields implements [wirefmt.Message].
func (m *Pulse) Fields(c *wirefmt.Cursor) {
	wirefmt.Uint(c, &m.Member)
	wirefmt.Uint(c, &m.Term)
}

// Fields implements [wirefmt.Message].
func (m *Pulsed) Fields(c *wirefmt.Cursor) { wirefmt.Uint(c, &m.Term) }
