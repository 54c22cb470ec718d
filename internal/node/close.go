package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/chans"
)

// ErrStillRunning reports that Close has stopped waiting for a part of the node, which finishes in the background.
var ErrStillRunning = errors.New("timed out; a handler or callback of the program may be blocked")

// SelfTimed is a [Service] whose Close may exceed its deadline to avoid a loss of data. The node waits for it without a limit,
// so the service must limit its own waits for the program's code.
type SelfTimed interface {
	// SelfTimed is a marker, and is never called.
	SelfTimed()
}

// CloseObserver is a [Service] that waits for code of the program which may itself call Close.
type CloseObserver interface {
	// BeforeClose is called at the start of each call of [Node.Close], in the caller's goroutine. It must not block.
	BeforeClose()
}

// closeStep is a part of the shutdown that the program's code can block.
type closeStep struct {
	name string
	done <-chan struct{}
	err  error // written before done is closed
}

// Close shuts the node down gracefully: it drains, and then closes the services in reverse order of attachment, discovery
// and the transport. It is idempotent, and every call waits for the first. The error wraps [ErrStillRunning] if a step has
// not finished in time.
func (n *Node) Close() error {
	n.mu.Lock()
	services := slices.Clone(n.services)
	n.mu.Unlock()
	for _, a := range services {
		if o, ok := a.service.(CloseObserver); ok {
			o.BeforeClose()
		}
	}
	repeated := n.stopping.Swap(true)
	if repeated {
		<-n.done
		return n.closeErr
	}
	defer close(n.done)
	n.Drain()
	deadline := time.Now().Add(n.DrainTimeout() - n.drain.took) // shared by all services
	// A running function may use up the whole deadline. The services still need time to release locks and to leave.
	remaining := func() time.Duration { return max(time.Until(deadline), n.ShutdownGrace/10) }
	for _, a := range n.stopAttaching() {
		done := n.runStep(a.name, remaining(), a.service.Close)
		if _, ok := a.service.(SelfTimed); ok {
			<-done
		}
	}
	n.runStep("discovery", n.ShutdownGrace/4, n.Agent.Close) // regardless of how long the services took
	n.runStep("transport", remaining()+n.longestRoundTrip(), func(context.Context) error { return n.Host.Close() })
	n.closeErr = n.stepErrors()
	n.metrics.closed()
	n.Tracer.Flush()
	n.LogQueue.Flush()
	return n.closeErr
}

// longestRoundTrip returns the round-trip time to the most distant connected peer, for which a closing transport waits.
func (n *Node) longestRoundTrip() (longest time.Duration) {
	for _, peer := range n.Host.Peers() {
		rtt, _ := n.Host.RTT(peer)
		longest = max(longest, rtt)
	}
	return longest
}

// overrunLimit returns how long a shutdown waits for a service after the deadline of that service.
func (n *Node) overrunLimit() time.Duration { return n.ShutdownGrace / 4 }

// runStep starts a step with a timeout, and waits for it until overrunLimit after that timeout.
func (n *Node) runStep(name string, timeout time.Duration, do func(context.Context) error) (done <-chan struct{}) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	done = n.StartCloseStep(name, func() error { return do(ctx) })
	chans.WaitGrace(ctx, n.overrunLimit(), done)
	return done
}

// StartCloseStep calls do in a new goroutine, so that a closing service can limit its wait for it. [Node.Close] returns the
// error of do with the name, or [ErrStillRunning] if do has not returned when the rest of the node is closed.
func (n *Node) StartCloseStep(name string, do func() error) (done <-chan struct{}) {
	s := &closeStep{name: name}
	s.done = chans.Go(func() { s.err = do() })
	n.mu.Lock()
	defer n.mu.Unlock()
	n.steps = append(n.steps, s)
	return s.done
}

func (n *Node) closeSteps() []*closeStep {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.steps)
}

// stepErrors returns the errors of all steps. It briefly waits for late steps, which a later step may just have unblocked.
func (n *Node) stepErrors() error {
	ctx, cancel := context.WithTimeout(context.Background(), n.ShutdownGrace/100)
	defer cancel()
	var errs []error
	for _, s := range n.closeSteps() {
		err := ErrStillRunning
		if chans.Ready(s.done) || chans.Wait(ctx, s.done) {
			err = s.err
		} else {
			n.Logger.Warn("closed without waiting for a component", "component", s.name, "err", err)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("close %s: %w", s.name, err))
		}
	}
	return errors.Join(errs...)
}

// AwaitCloseSteps waits for the steps that were still running when Close returned. It returns the errors of all steps.
func (n *Node) AwaitCloseSteps() error {
	for i := 0; i < len(n.closeSteps()); i++ { // a step may start another
		<-n.closeSteps()[i].done
	}
	return n.stepErrors()
}

// Kill stops the node as if its process had crashed: connections break and no departure is announced. It waits until
// all goroutines of the node have exited.
func (n *Node) Kill() {
	repeated := n.stopping.Swap(true)
	if repeated {
		<-n.done
		return
	}
	defer close(n.done)
	services := n.stopAttaching()
	n.Host.Kill()
	for _, a := range services {
		a.service.Kill()
	}
	n.Agent.Kill()
	n.metrics.closed()
	n.Tracer.Flush()
	n.LogQueue.Flush()
	n.closeErr = ErrClosed
}

// stopAttaching rejects further services and returns the existing services in reverse order of attachment.
func (n *Node) stopAttaching() []attached {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.closing = true
	services := slices.Clone(n.services)
	slices.Reverse(services)
	return services
}
