package wire

import "github.com/mosaik-go/mosaik/internal/base/wirefmt"

const (
	kindPulse  byte = 24
	kindPulsed byte = 25
)

// Pulse is the heartbeat of a quiescent leader. It carries no entries, commit index or read context. Drivers coalesce
// the pulses of many groups into one frame.
type Pulse struct {
	Member uint64 // the leader's member ID
	Term   uint64
}

// Pulsed is the response to a Pulse of the given term.
type Pulsed struct{ Term uint64 }

func (*Pulse) kind() byte  { return kindPulse }
func (*Pulsed) kind() byte { return kindPulsed }

// Fields implements [wirefmt.Message].
func (m *Pulse) Fields(c *wirefmt.Coder) {
	wirefmt.Uint(c, &m.Member)
	wirefmt.Uint(c, &m.Term)
}

// Fields implements [wirefmt.Message].
func (m *Pulsed) Fields(c *wirefmt.Coder) { wirefmt.Uint(c, &m.Term) }
