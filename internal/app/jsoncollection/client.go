package jsoncollection

import (
	"context"
	"errors"
	"iter"
	"slices"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/bridge"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
)

type text = collections.JSON

// The client types with JSON keys, values and priorities.
type (
	MapClient   = collections.MapClient[text, text]
	SetClient   = collections.SetClient[text]
	VecClient   = collections.VecClient[text]
	CellClient  = collections.CellClient[text]
	OnceClient  = collections.OnceClient[text]
	LogClient   = collections.LogClient[text]
	QueueClient = collections.PriorityQueueClient[text, text, text]
)

// Client has the methods that the clients of all kinds share.
type Client interface {
	When() *collections.ClientWhen
	Connection() collections.Connection
	Status(context.Context) (collections.Status, error)
	Len(context.Context) (int, error)
	Declare(context.Context) error
	Sources(context.Context) iter.Seq2[collections.Source, error]
	DeleteSource(ctx context.Context, name string) (bool, error)
	Close() error
}

// ClientOpener opens a client by name. The client is nil if it returns an error.
type ClientOpener func(net *mosaik.Network, name string, opts ...collections.Option) (Client, error)

// clientOpenerOf converts the constructor of a client to a [ClientOpener]. Its clients are passive; see
// bridge.Collections.Passive.
func clientOpenerOf[C Client](open func(*mosaik.Network, string, ...collections.Option) (C, error)) ClientOpener {
	return func(net *mosaik.Network, name string, opts ...collections.Option) (Client, error) {
		c, err := open(net, name, append(slices.Clip(opts), bridge.Collections.Passive().(collections.Option))...)
		if err != nil {
			return nil, err // not c, which would be a non-nil interface
		}
		return c, nil
	}
}

// TypedClient returns an opener for [Conn.DeclareTypes], with the given values, string keys and int priorities. kind is
// named as in [collections.Status]. The opener fails if the kind has no types, like a lock.
func TypedClient(kind string, values clientopt.Values) ClientOpener {
	return clientOpenerOf(func(net *mosaik.Network, name string, opts ...collections.Option) (Client, error) {
		c, err := bridge.Collections.OpenTyped(net, kind, name, values, opts)
		return c.(Client), err
	})
}

// Conn is a client together with the replica that its options may require. It is safe for concurrent use.
type Conn struct {
	Client

	net     *mosaik.Network
	name    string
	opts    []collections.Option
	replica Handle // nil unless the options require one
}

// Connect opens a collection without waiting for its members. Call [Conn.Online] before the client's methods. If opts has
// options that only a replica applies, such as collections.Voter, Connect also opens a replica.
func (k *Kind) Connect(net *mosaik.Network, name string, opts ...collections.Option) (*Conn, error) {
	client, err := k.Client(net, name, opts...)
	if err != nil {
		return nil, err
	}
	c := &Conn{Client: client, net: net, name: name, opts: opts}
	if bridge.Collections.NeedsReplica(opts) {
		if c.replica, err = k.Replica(net, name, append(slices.Clip(opts), bridge.Collections.Passive().(collections.Option))...); err != nil {
			_ = client.Close()
			return nil, err
		}
	}
	return c, nil
}

// Online waits until a member that reaches a quorum serves the client. It fails if ctx is done or access is denied.
func (c *Conn) Online(ctx context.Context) error { return c.When().Online(ctx) }

// DeclareTypes declares the types of a [TypedClient]. It is not an error if the collection has other types by then.
func (c *Conn) DeclareTypes(ctx context.Context, typed ClientOpener) error {
	client, err := typed(c.net, c.name, c.opts...)
	if err != nil {
		return err
	}
	defer client.Close()
	if err := client.Declare(ctx); !errors.Is(err, collections.ErrTypeMismatch) {
		return err
	}
	return nil
}

// Close closes the client and the replica.
func (c *Conn) Close() error {
	err := c.Client.Close()
	if c.replica != nil {
		err = errors.Join(err, c.replica.Close())
	}
	return err
}
