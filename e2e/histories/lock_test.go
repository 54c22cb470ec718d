package histories

import (
	"testing"
	"time"
)

// A client holds a lock, and is cut off while all servers restart. They grant the lock only after the client's lease has ended. In
// memory they have forgotten the holder, so the first call succeeds, but it waits.
func TestAllLockServersRestart(t *testing.T) {
	inBothMedia(t, func(l *lab, m medium) {
		h := expecting(3, listed(l.add(3, m)))
		client := withPeers(h, l.add(1, inMemory))[0]
		client.client = true
		l.start(l.hosts...)
		l.awaitReady(h...)
		lease := l.acquire(client)
		time.Sleep(10 * time.Second) // the first lease is short, and its renewals last for LeaseTime

		l.cutOff(client)
		l.kill(h...)
		l.start(h...)
		if m == inMemory {
			l.acquire(h[0])
		} else {
			must(h[0].lock.Acquire(l.callContext()))
		}
		if held(lease) {
			l.Error("the lock has two holders")
		}
	})
}
