package collections

import (
	"context"

	"github.com/mosaik-go/mosaik"
)

// LogClient uses a [Log] without keeping a replica or becoming a member. It sends its operations to a member, and moves to
// another member if that one fails. If its own node has the log open, it uses that replica. All methods are safe for concurrent
// use.
type LogClient[T any] struct {
	logOps[T]
	client clientHandle
}

// NewLogClient returns a client of the log with this name. It does not wait for other nodes; see [NewMapClient].
func NewLogClient[T any](net *mosaik.Network, name string, opts ...Option) (*LogClient[T], error) {
	log, h, err := openLogClient(net, name, typePairOf[empty, T]{}, opts)
	if err != nil {
		return nil, err
	}
	return &LogClient[T]{logOps[T]{log}, h}, nil
}

// Client is [NewLogClient].
func (d LogDef[T]) Client(net *mosaik.Network) (*LogClient[T], error) {
	return NewLogClient[T](net, d.name, d.opts...)
}

func openLogClient(net *mosaik.Network, name string, pair typePair, opts []Option) (logHandle, clientHandle, error) {
	o, err := parseOptions(name, opts)
	if err != nil {
		return logHandle{}, clientHandle{}, err
	}
	cl, err := openClient(net, kindLog, &o, pair, nil)
	if err != nil {
		return logHandle{}, clientHandle{}, err
	}
	return newLogCore(newClientClaimer(cl, &o), cl, &o).handle(), clientHandleOf(cl), nil
}

// Len returns the number of retained items.
func (l *LogClient[T]) Len(ctx context.Context) (int, error) { return l.client.Len(ctx) }

// Status returns the state of the log at the client's member; see [MapClient.Status].
func (l *LogClient[T]) Status(ctx context.Context) (Status, error) { return l.client.Status(ctx) }

// Declare declares the type of the items now, instead of with the first append; see [MapClient.Declare].
func (l *LogClient[T]) Declare(ctx context.Context) error { return l.client.Declare(ctx) }

// Connection returns the state of the client's connection. It does not wait.
func (l *LogClient[T]) Connection() Connection { return l.client.Connection() }

// When returns methods that wait for conditions of the client.
func (l *LogClient[T]) When() *ClientWhen { return l.client.When() }
