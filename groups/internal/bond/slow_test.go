package bond

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/transport/simnet"
)

// A message that takes 16 s delays neither another group nor the urgent messages of its own group.
func TestLargeMessageOnSlowLink(t *testing.T) {
	inWorld(t, simnet.Options{Link: simnet.Link{Delay: 50 * time.Millisecond, Bandwidth: 125_000}}, func(t *testing.T, w *world) {
		a, b := w.node(), w.node()
		bulkA, bulkB := a.join(id.Of("bulk"), nil), b.join(id.Of("bulk"), nil)
		smallA, smallB := a.join(id.Of("small"), nil), b.join(id.Of("small"), nil)
		w.within(5*time.Second, "the bonds", func() bool { return bonded(bulkA, bulkB)() && bonded(smallA, smallB)() })

		large := strings.Repeat("x", 2_000_000)
		bulkA.bond(b).Send(textMessage(large))
		time.Sleep(5 * time.Second)
		smallA.bond(b).Send(textMessage("small"))
		bulkA.bond(b).Send(&wire.Hello{})
		w.within(300*time.Millisecond, "the small messages", func() bool { return len(smallB.messages()) == 1 && len(bulkB.messages()) == 1 })
		if !bulkA.bond(b).Transferring() || !bulkB.bond(a).Transferring() || smallA.bond(b).Transferring() {
			t.Error("both sides of the large message, and no other bond, must report a transfer")
		}

		a.mesh.Remove(id.Of("bulk")) // the close must not overtake the message
		w.within(15*time.Second, "the close", func() bool { return bulkB.bond(a) == nil })
		if got := bulkB.messages(); len(got) != 2 || got[1] != large {
			t.Errorf("got %d messages, want the hello and the large message", len(got))
		}
	})
}

// A transfer extends timeouts, so only a slow link may report one between two large messages.
func TestTransferringAfterLargeMessage(t *testing.T) {
	for _, bandwidth := range []int{0, 125_000} {
		t.Run(strconv.Itoa(bandwidth), func(t *testing.T) {
			inWorld(t, simnet.Options{Link: simnet.Link{Delay: time.Millisecond, Bandwidth: bandwidth}}, func(t *testing.T, w *world) {
				a, b := w.node(), w.node()
				sender, receiver := a.join(id.Of("g"), nil), b.join(id.Of("g"), nil)
				w.within(5*time.Second, "the bond", bonded(sender, receiver))

				sender.bond(b).Send(textMessage(strings.Repeat("x", 20_000)))
				w.within(time.Second, "the message", func() bool { return len(receiver.messages()) == 1 })
				if got, want := receiver.bond(a).Transferring(), bandwidth > 0; got != want {
					t.Errorf("Transferring() = %v, want %v", got, want)
				}
			})
		})
	}
}

func TestStalledLinkIsNoTransfer(t *testing.T) {
	inWorld(t, simnet.Options{}, func(t *testing.T, w *world) {
		a, b := w.node(), w.node()
		ours, theirs := a.join(id.Of("g"), nil), b.join(id.Of("g"), nil)
		w.within(time.Second, "the bond", bonded(ours, theirs))
		w.Isolate(b.host.ID())
		bond := ours.bond(b)
		bond.Send(textMessage(strings.Repeat("x", 2_000_000)))
		w.within(1500*time.Millisecond, "the end of the transfer", func() bool { return !bond.Transferring() })
	})
}
