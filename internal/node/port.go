package node

import (
	"context"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/status"
)

// portCheck finds out what occupies the default port when this node could not bind it. A node of the same network is
// harmless, because peers that dial it also discover this node. Another network or program makes this node unreachable
// for peers that know only the host's address.
type portCheck struct {
	stop context.CancelFunc
	wg   sync.WaitGroup
}

// portCheckTimeout limits the attempt to identify the owner of the port.
const portCheckTimeout = 10 * time.Second

// missedDefaultPort reports whether this node should have bound the default port but listens on another port.
func (n *Node) missedDefaultPort() bool {
	return n.Reach != transport.ReachHost && len(n.Listen) == 0 &&
		!slices.ContainsFunc(n.Host.Listeners(), func(l transport.Listener) bool { return l.Port == transport.DefaultPort })
}

func startPortCheck(n *Node) (*portCheck, error) {
	ctx, cancel := context.WithTimeout(context.Background(), portCheckTimeout)
	c := &portCheck{stop: cancel}
	c.wg.Go(func() {
		defer cancel()
		site := transport.SiteOf(netip.MustParseAddr("127.0.0.1"), transport.DefaultPort, 0)
		peer, err := n.Host.Identify(ctx, site)
		if err == nil {
			err = n.Host.Connect(ctx, id.PeerAddr{ID: peer, Addrs: site})
		}
		if err == nil || ctx.Err() == context.Canceled {
			return
		}
		level := slog.LevelInfo
		if len(n.Peers) > 0 && len(n.Advertise) == 0 { // the other nodes are probably configured with addresses too
			level = slog.LevelWarn
		}
		n.Logger.Log(context.WithoutCancel(ctx), level, "port 4001 is taken by another network or program, so this node listens on a free port, "+
			"and nodes that know only the address of this host do not find it: "+
			"use a separate port for each network on a host (WithListen, --listen :4002), and include it in the peer addresses (host:4002)")
	})
	return c, nil
}

// Describe implements [Service].
func (*portCheck) Describe(*status.Node) {}

// Close implements [Service].
func (c *portCheck) Close(context.Context) error {
	c.Kill()
	return nil
}

// Kill implements [Service].
func (c *portCheck) Kill() {
	c.stop()
	c.wg.Wait()
}
