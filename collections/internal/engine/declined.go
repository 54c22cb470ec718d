package engine

import (
	"context"
	"errors"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
)

// declineTimeout limits how long an unavailable target delays a worker for each declined write.
const declineTimeout = 5 * time.Second

const warnDeclineLost = "could not record that the condition of an ExactlyOnce write was false; the write may take effect after a Seek"

// declinedWrite is a write with LogJob.ExactlyOnce whose condition was false.
type declinedWrite struct {
	target   *Collection
	identity *replica.Identity
}

func (s *StepUses) addDeclined(c *Collection, o *replica.Identity) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.declined == nil {
		s.declined = make(map[sourceKey]declinedWrite)
	}
	s.declined[sourceKey{c.Local.Access.Group, o.Name}] = declinedWrite{c, o}
}

// RecordDeclined makes the targets reject the attempt's declined writes from now on, and logs failures. The item must be finished.
func (s *StepUses) RecordDeclined(ctx context.Context) {
	s.mu.Lock()
	declined := s.declined
	s.declined = nil
	s.mu.Unlock()
	for _, w := range declined {
		err := w.record(ctx)
		if err != nil && !errors.Is(err, fault.ErrSequenceForgotten) {
			monitorOf(w.target).warn(w.target, w.identity.Name, warnDeclineLost, "offset", w.identity.Sequence, "err", err)
		}
	}
}

func (w declinedWrite) record(ctx context.Context) error {
	ctx, cancel := w.target.WithProgressTimeout(ctx, declineTimeout)
	defer cancel()
	cmds := replica.DeclineCommands(w.identity)
	created, err := w.target.Recorded(ctx, cmds[0].Identity, groups.Weak)
	if created != nil {
		cmds = cmds[1:]
	}
	for i := 0; i < len(cmds) && err == nil; i++ {
		cmds[i].Identity.Input = w.identity.Input // a restore may make the item unfinished again
		_, _, err = w.target.Backend.Execute(ctx, cmds[i])
	}
	return err
}
