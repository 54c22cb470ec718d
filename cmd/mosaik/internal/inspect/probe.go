package inspect

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/status"
)

const (
	// probeTimeout is long enough to detect a missing route or a refused connection. The peer has already failed to
	// respond.
	probeTimeout = 500 * time.Millisecond
	maxProbes    = 4 // addresses per peer
)

// probe dials the addresses of a peer that has not responded. It returns the reason with a clause for each address that fails.
func probe(ctx context.Context, net *mosaik.Network, p *status.Peer, reason string) string {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	sites := transport.DirectSites(p.Addrs)
	problems := make([]string, min(len(sites), maxProbes))
	var wg sync.WaitGroup
	for i := range problems {
		wg.Go(func() {
			peerID, err := node.Of(net).Host.Identify(ctx, sites[i])
			if err == nil && peerID != p.ID {
				err = &transport.OtherPeerError{Peer: peerID, Addr: sites[i][0]}
			}
			if err != nil {
				problems[i] = transport.DialProblem(transport.Endpoint(sites[i][0]), err)
			}
		})
	}
	wg.Wait()
	return strings.Join(slices.DeleteFunc(append([]string{reason}, problems...), func(s string) bool { return s == "" }), "; ")
}
