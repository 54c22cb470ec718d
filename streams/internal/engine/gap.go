package engine

import "github.com/mosaik-go/mosaik/id"

// Cause identifies why items are missing.
type Cause uint8

const (
	// Lagged means that the consumer was too slow, and the producer dropped items or disconnected it.
	Lagged Cause = iota + 1
	// Away means that the items were sent while the consumer was disconnected.
	Away
	// Restarted means that the producer started a new epoch. The number of items lost from the previous epoch is
	// unknown.
	Restarted
	// Undecodable means that an item could not be decoded.
	Undecodable
	// Departed means that the producer is gone and did not close the subscription. The number of lost items is unknown.
	Departed
)

// Gap describes consecutive missing items of one producer.
type Gap struct {
	Producer id.PeerID
	Lost     uint64
	Exact    bool // if false, Lost is an upper bound or, for Restarted and Departed, a lower bound
	Cause    Cause
	ByPolicy bool // the producer has dropped the items on purpose, and kept the subscription open
}
