package collection

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/inspect"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
	"github.com/mosaik-go/mosaik/internal/app/metastore"
	"github.com/mosaik-go/mosaik/internal/app/roundtrip"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/policy/diagnose"
)

// checkInterval is how often await inspects the catalog. It is long enough for a new node to discover its peers.
const checkInterval = time.Second

// survey summarizes which collections the other nodes of a network advertise.
type survey struct {
	nodes     int
	keepers   int      // storage nodes that have a collection with the requested kind and name
	others    int      // other nodes that have it
	otherKind string   // kind of a different collection with the requested name; empty if none
	names     []string // all collections of the requested kind, sorted
}

func surveyOf(net *mosaik.Network, kind, name string) (o survey) {
	for p := range net.Discovery().Catalog().Peers() {
		o.nodes++
		for _, g := range p.Groups() {
			peerKind, peerName, _ := strings.Cut(p.NameOf(g), " ")
			if peerKind == kind {
				o.names = append(o.names, peerName)
			}
			switch {
			case peerName != name:
			case peerKind == kind && p.HasTag(metastore.NodeTag):
				o.keepers++
			case peerKind == kind:
				o.others++
			case peerKind == "log" || slices.ContainsFunc(Kinds, func(other *Kind) bool { return other.Name == peerKind }):
				o.otherKind = peerKind
			}
		}
	}
	slices.Sort(o.names)
	o.names = slices.Compact(o.names)
	return o
}

// found reports whether a node has the requested collection, with any secret and validators.
func (s survey) found() bool { return s.keepers+s.others > 0 }

// alternatives describes the existing collections, for a message that the requested collection was not found.
func (s survey) alternatives(kind string) string {
	if len(s.names) == 0 {
		return "it has no " + kind
	}
	return "it has " + jsoncollection.ListNames(s.names)
}

// await waits up to c.Wait for the collection to come online. If no node has the collection, the name may be mistyped,
// so await logs the existing names once. It keeps waiting, because the programs may still be starting.
func (k *Kind) await(ctx context.Context, net *mosaik.Network, c Config, conn *jsoncollection.Conn) error {
	start := time.Now()
	deadline, logged := start.Add(c.Wait), false
	for {
		timeout := min(time.Until(deadline), checkInterval) + roundtrip.Allowance(net) // Online sends a request.
		if !c.ExtendWait {
			timeout = min(timeout, time.Until(deadline))
		}
		checkCtx, cancel := context.WithTimeout(ctx, timeout)
		err := conn.Online(checkCtx)
		rejected := checkCtx.Err() == nil && errors.Is(err, collections.ErrAccessDenied)
		if rejected { // The members may be restarting with another secret.
			<-checkCtx.Done()
		}
		failed := checkCtx.Err() == nil
		cancel()
		switch {
		case err != nil && ctx.Err() != nil:
			return context.Cause(ctx)
		case err == nil || failed:
			return err
		}
		if c.ExtendWait && !time.Now().Before(deadline) && inspect.Searching(net, start, c.Wait) {
			deadline = time.Now().Add(checkInterval)
		}
		o, timedOut := surveyOf(net, k.Name, c.Name), !time.Now().Before(deadline)
		switch {
		case o.otherKind != "" && !o.found():
			return fmt.Errorf("%q is a %s, not a %s", c.Name, o.otherKind, k.Name)
		// A short wait can end before the rejection of a ticket is final. Its reason is reported by the next case.
		case timedOut && o.found() && !rejected && errors.Is(err, collections.ErrAccessDenied) && !strings.Contains(err.Error(), "'s ticket: "):
			return fmt.Errorf("the %s %q is offline: its programs open it with a different secret or different ticket validators than this command; "+
				"give their secret in $MOSAIK_COLLECTION_SECRET (after a change also the original one, in $MOSAIK_COLLECTION_FIRST_SECRET), "+
				"their validators with --require-ticket (after a change also the original ones, with --created-with-ticket), "+
				"and a ticket with --identity and --ticket", k.Name, c.Name)
		case timedOut && o.found():
			return fmt.Errorf("the %s %q is offline: %s", k.Name, c.Name, cmp.Or(conn.Connection().Reason, "no member responded within --wait"))
		case timedOut && o.nodes == 0:
			return fmt.Errorf("no program in network %q serves a %s %q, and %w", c.Network, k.Name, c.Name, inspect.NotFound(net, c.Wait))
		case timedOut:
			_, err := metastore.Probe(ctx, net, metastore.Key{Kind: k.Name, Name: c.Name})
			if err != nil {
				return fmt.Errorf("cannot find the %s %q: %w", k.Name, c.Name, err)
			}
			return fmt.Errorf("no program in network %q serves a %s %q: %s%s", c.Network, k.Name, c.Name, o.alternatives(k.Name), k.creationHint(c))
		case !o.found() && o.nodes > 0 && !logged:
			logged = true
			why := fmt.Sprintf("network %q does not have it; %s", c.Network, o.alternatives(k.Name))
			_, err := metastore.Probe(ctx, net, metastore.Key{Kind: k.Name, Name: c.Name})
			if err != nil {
				why = err.Error()
			}
			fmt.Fprintf(c.Log, "mosaik: waiting %s for the %s %q: %s\n", humanize.Duration(c.Wait), k.Name, c.Name, why)
		}
	}
}

// creationHint returns a clause that explains how to create a missing collection, or an empty string unless the command imports.
func (k *Kind) creationHint(c Config) string {
	if !c.imports {
		return ""
	}
	return "; open it in a program, or create it with " + diagnose.Command("collection create %s %s %s", c.Network, k.Name, c.Name)
}

// maxKeeperSearch limits how long [IsKept] waits for the first round of discovery; see [inspect.Searching].
const maxKeeperSearch = time.Second

// IsKept reports whether a storage node replicates a collection. While the reachable storage nodes cannot tell, it logs the reason
// and waits. If ctx ends that wait, the result is true, so that the caller does not bootstrap a second history.
func IsKept(ctx context.Context, net *mosaik.Network, kind, name string, log io.Writer) bool {
	if isAdvertised(ctx, net, kind, name) {
		return true
	}
	for first := true; ; first = false {
		kept, err := metastore.Probe(ctx, net, metastore.Key{Kind: kind, Name: input.Text(name)})
		if err == nil {
			return kept || !first && ctx.Err() != nil
		}
		if first {
			fmt.Fprintf(log, "mosaik: waiting for the %s %q: %v\n", kind, name, err)
		}
		if !backoff.Sleep(ctx, checkInterval) {
			return true
		}
	}
}

// isAdvertised reports whether a storage node advertises a collection. It returns false if no such node is known after the
// first round of discovery or after maxKeeperSearch, or if ctx is done first.
func isAdvertised(ctx context.Context, net *mosaik.Network, kind, name string) bool {
	changed, stop := net.Discovery().Watch()
	defer stop()
	for start := time.Now(); ; {
		complete := node.Of(net).Agent.FirstRoundPending() == "" || !inspect.Searching(net, start, maxKeeperSearch)
		if kept := surveyOf(net, kind, input.Text(name)).keepers > 0; kept || complete {
			return kept
		}
		select {
		case <-changed:
		case <-time.After(pollInterval): // The end of the first round has no notification.
		case <-ctx.Done():
			return false
		}
	}
}
