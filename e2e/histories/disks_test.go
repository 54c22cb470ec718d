package histories

import (
	"testing"
	"time"
)

// startService starts three hosts on disk with a list and a number.
func (l *lab) startService() []*host {
	l.Helper()
	h := expecting(3, listed(l.add(3, onDisk)))
	l.start(h...)
	l.awaitReady(h...)
	return h
}

// Two of three hosts start with their keys but without their volumes, beside the host that lacks their last write. The groups wait
// until the volumes are mounted.
func TestVolumesNotMounted(t *testing.T) {
	runLab(t, func(l *lab) {
		h := l.startService()
		l.kill(h[2])
		l.sell(h[0], first)
		l.kill(h[:2]...)

		volumes := []string{h[0].dir, h[1].dir}
		h[0].dir, h[1].dir = l.TempDir(), l.TempDir()
		l.start(h...)
		time.Sleep(time.Minute)
		l.wantRejected(h[0], allGroups)
		l.wantRejected(h[2], allGroups, "latest data directories", "mosaik recover")

		l.shutDown(h[:2]...)
		h[0].dir, h[1].dir = volumes[0], volumes[1]
		l.start(h[:2]...)
		l.wantUnited(h, first)
	})
}

// takeImage restarts a host, and returns a copy of its disk from while it was stopped.
func (l *lab) takeImage(h *host) string {
	l.shutDown(h)
	image := l.copyDir(h.dir)
	l.start(h)
	return image
}

// rollBackRecognizably takes an image of the second host, whose later progress the third host sees. It then calls rollBack.
func (l *lab) rollBackRecognizably(h []*host) {
	l.Helper()
	image := l.takeImage(h[1])
	l.awaitReady(h...)
	l.sell(h[0], early)
	must(0, l.acquire(h[0]).Release(l.callContext())) // all three groups advance, and are then idle
	time.Sleep(recognitionTime)
	l.kill(h[2])
	l.rollBack(h, image)
}

// rollBack lets the first two hosts make a sale while the third is down. It then starts the others without the first, and the second
// from an image.
func (l *lab) rollBack(h []*host, image string) {
	l.Helper()
	l.sell(h[0], first)
	l.kill(h[:2]...)
	h[1].dir = image
	l.start(h[1:]...)
	time.Sleep(time.Minute)
}

// A host returns from an old image, and meets a lagging voter that has seen a later state of its store. They form no quorum.
func TestOldImage(t *testing.T) {
	runLab(t, func(l *lab) {
		h := l.startService()
		l.rollBackRecognizably(h)
		l.wantRejected(h[1], allGroups)
		l.wantRejected(h[2], allGroups)
		l.start(h[0])
		l.wantUnited(h, early, first)
		l.awaitReady(h...)
	})
}

// A host returns from an old image while the others serve. It rejoins without an operator.
func TestOldImageMeetsLeader(t *testing.T) {
	runLab(t, func(l *lab) {
		h := l.startService()
		image := l.takeImage(h[1])
		l.sell(h[1], first)
		l.kill(h[1])
		h[1].dir = image
		l.start(h[1])
		l.wantUnited(h, first)
		l.awaitReady(h...)
	})
}

// After a rollback, a new host is added, and the first host returns much later with the only copy of a write.
func TestRemovedMemberHasLastCopy(t *testing.T) {
	const removalTime = 6 * time.Minute // exceeds RemoveDurableAfter

	// Without a quorum, nobody removes the first host, so the write survives.
	t.Run("a peer recognizes the image", func(t *testing.T) {
		runLab(t, func(l *lab) {
			h := l.startService()
			l.rollBackRecognizably(h)
			added := withPeers(h, expecting(3, l.add(1, onDisk)))[0]
			l.start(added)
			time.Sleep(removalTime)
			l.wantRejected(added, allGroups)
			l.start(h[0])
			l.wantUnited(l.hosts, early, first)
		})
	})

	// The third host has stopped before the image was taken, so it forms a quorum with the image, and the write is lost to the group.
	t.Run("no peer can recognize the image", func(t *testing.T) {
		runLab(t, func(l *lab) {
			h := l.startService()
			l.sell(h[0], early)
			l.wantUnited(h, early)
			l.kill(h[2])
			l.rollBack(h, l.takeImage(h[1]))
			added := withPeers(h, expecting(3, l.add(1, onDisk)))[0]
			l.start(added)
			l.awaitReady(h[1], h[2], added)
			l.sell(added, second)

			l.start(h[0])
			l.wantUnited(l.hosts, early, second)
			for _, g := range dataGroups {
				l.wantSaved(h[0], g, first)
			}
		})
	})
}

// A removed member whose writes the group has saves no copy, so that replaced hosts do not fill their disks.
func TestRemovedMemberHasNothingToSave(t *testing.T) {
	runLab(t, func(l *lab) {
		h := l.startService()
		l.sell(h[0], early)
		l.kill(h[0])
		added := withPeers(h, expecting(3, l.add(1, onDisk)))[0]
		l.start(added)
		l.awaitReady(h[1], h[2], added)
		l.sell(added, first)

		l.start(h[0])
		l.wantUnited(l.hosts, early, first)
		if copies := savedCopies(h[0].dir); len(copies) > 0 {
			l.Errorf("the removed member has saved %v", copies)
		}
	})
}
