package bond

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/transport/simnet"
)

// The pulses of many groups share one frame per peer and reach the right groups. The responses also share one frame.
func TestPulses(t *testing.T) {
	inWorld(t, simnet.Options{}, func(t *testing.T, w *world) {
		frames, sent := new(testCounter), new(testCounter)
		w.pulses = PulseCounters{Sent: sent, Frames: frames}
		for range 3 {
			w.node()
		}
		const groups = 20
		var sinks [3][]*testSink
		for g := range groups {
			for i, n := range w.nodes {
				sinks[i] = append(sinks[i], n.join(id.Of(fmt.Sprint("group ", g)), nil))
			}
		}
		w.within(5*time.Second, "all bonds", func() bool {
			for g := range groups {
				if !bonded(sinks[0][g], sinks[1][g], sinks[2][g])() {
					return false
				}
			}
			return true
		})
		var batch PulseBatch
		for turn := range 3 {
			for g := range groups {
				for _, to := range []int{1, 2} {
					batch.Add(sinks[0][g].bond(w.nodes[to]), wire.Pulse{Member: 1 << 60, Term: uint64(g)})
				}
			}
			batch.Send()
			w.within(time.Second, "pulses and responses", func() bool {
				for g := range groups {
					want := slices.Repeat([]string{fmt.Sprintf("pulse of %d in %d", uint64(1<<60), g)}, turn+1)
					if !slices.Equal(sinks[1][g].messages(), want) || !slices.Equal(sinks[2][g].messages(), want) {
						return false
					}
					responses := 0
					if g%2 == 0 {
						responses = 2 * (turn + 1)
					}
					if !slices.Equal(sinks[0][g].messages(), slices.Repeat([]string{fmt.Sprintf("response in %d", g)}, responses)) {
						return false
					}
				}
				return true
			})
		}
		if got, want := frames.n.Load(), int64(3*2*2); got != want {
			t.Errorf("%v frames were sent, want %v", got, want)
		}
		if got, want := sent.n.Load(), int64(3*2*(groups+groups/2)); got != want {
			t.Errorf("%v pulses and responses were sent, want %v", got, want)
		}

		// Pulses for a disconnected peer are dropped, and the batch releases that peer's buffer.
		lost := sinks[0][0].bond(w.nodes[1])
		w.nodes[1].mesh.Close()
		w.within(time.Second, "the bonds are down", func() bool { return sinks[0][0].bond(w.nodes[1]) == nil })
		batch.Add(lost, wire.Pulse{Member: 1, Term: 1})
		batch.Send()
		if len(batch.frames) != 0 {
			t.Errorf("the batch keeps buffers for %d peers without pulses", len(batch.frames))
		}
	})
}

// testCounter is a Counter whose value can be read.
type testCounter struct{ n atomic.Int64 }

func (c *testCounter) Inc()          { c.n.Add(1) }
func (c *testCounter) Add(n float64) { c.n.Add(int64(n)) }

func TestDecodePulsesDoesNotAllocatePerPulse(t *testing.T) {
	var frame pulseFrame
	for channel := range uint32(1000) {
		frame.addPulse(channel, wire.Pulse{Member: 1, Term: 2})
	}
	var x mux
	allocations := testing.AllocsPerRun(10, func() {
		if err := x.decodePulses(frame.body, false, func([]channelPulse) {}); err != nil {
			t.Fatal(err)
		}
	})
	if allocations > 10 {
		t.Errorf("%v allocations for %d pulses", allocations, frame.count)
	}
}
