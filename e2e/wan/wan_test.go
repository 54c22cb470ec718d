//go:build linux

package wan

import (
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/netlab"
)

var (
	thin      = netlab.Quality{BitsPerSecond: 2e6, Delay: 30 * time.Millisecond, MaxQueueDelay: 200 * time.Millisecond, Loss: 0.001}
	satellite = netlab.Quality{BitsPerSecond: 10e6, Delay: 300 * time.Millisecond, MaxQueueDelay: 600 * time.Millisecond}
)

func TestImportBesideLock(t *testing.T) {
	eachTransport(t, thin, func(l *lab) {
		leader, follower := l.startVoters(1, 2)
		l.checkTransfer(leader, "import", follower)
		leader.run("check terms")
	})
}

func TestScanBesideLock(t *testing.T) {
	eachTransport(t, thin, func(l *lab) {
		leader, _ := l.startVoters(0, 0)
		leader.run("import")
		client := l.start(1, roleClient)
		l.checkTransfer(client, "scan", client)
		leader.run("check terms")
	})
}

// After the leader has died, the quorum needs the distant voter.
func TestSatelliteVoter(t *testing.T) {
	eachTransport(t, satellite, func(l *lab) {
		leader, follower := l.startVoters(0, 1)
		time.Sleep(4 * l.link.Delay) // The distant voter learns of its promotion.
		leader.Kill()
		took, limit := follower.run("put"), 4*time.Second+16*l.link.Delay
		l.t.Logf("the first write took %v", took)
		if took > limit {
			l.t.Errorf("the first write took longer than %v", limit)
		}
		follower.run("acquire")
	})
}

// checkTransfer makes p run a command that moves all items between sites 0 and 1. Meanwhile holder holds the lock and
// makes small writes.
func (l *lab) checkTransfer(p process, command string, holder process) {
	holder.run("acquire")
	holder.run("put")
	minimum := time.Duration(8 * items * itemSize / l.link.BitsPerSecond * float64(time.Second))
	start, before := time.Now(), l.wan.Traffic(0, 1)
	p.Send(command)
	var slowest time.Duration
	for !strings.Contains(p.Output(), command+": ") && time.Since(start) < 4*minimum {
		slowest = max(slowest, holder.run("put"))
		time.Sleep(200 * time.Millisecond)
	}
	if match := p.Find(time.Second, "^"+command+": (.*)"); match[1] != "ok" {
		l.t.Fatal(match[0])
	}

	took, copies := time.Since(start), float64(l.wan.Traffic(0, 1)-before)/(items*itemSize)
	l.t.Logf("the %s took %v, with %.2f bytes of traffic per byte; the slowest write took %v", command, took.Round(time.Second), copies, slowest)
	if took < minimum {
		l.t.Errorf("the link was faster than %v bit/s", l.link.BitsPerSecond)
	}
	if copies > 1.4 {
		l.t.Error("the data was sent more than once")
	}
	if limit := time.Second + 8*(2*l.link.Delay+l.link.MaxQueueDelay); slowest > limit {
		l.t.Errorf("a small write took longer than %v", limit)
	}
	holder.run("check lease")
}
