// Command election demonstrates leader election with a group that has no commands. It starts five processes that share
// only a network name, kills the leader with SIGKILL twice, and prints each new leader and the failover time:
//
//	go run ./examples/election
//
// It exits with 0 only if all remaining processes agree on each new leader. To use leader election in your own program,
// copy runCandidate, which joins a group with a [stateless] state machine and watches for leader changes.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
)

// stateless is a state machine without state.
type stateless struct{}

func newStateless() stateless { return stateless{} }

func (stateless) Signature() id.ID                                    { return id.Of("example election v1") }
func (stateless) Apply(groups.ApplyContext, struct{}) (none struct{}) { return }
func (stateless) Query(struct{}) (none struct{})                      { return }

func main() {
	name := flag.String("name", "", "internal: network name of a candidate process")
	nodeName := flag.String("as", "", "internal: node name of a candidate process")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	var err error
	if *name != "" {
		err = runCandidate(ctx, *name, *nodeName)
	} else {
		err = supervise(ctx, os.Stdout)
	}
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "election:", err)
		os.Exit(1)
	}
}

// runCandidate takes part in the election and prints each leader change, until standard input is closed.
func runCandidate(ctx context.Context, name, nodeName string) error {
	net, err := mosaik.New(ctx, name, mosaik.WithName(nodeName))
	if err != nil {
		return err
	}
	defer net.Close()
	group, err := groups.Join(net, groups.KeyFrom(name), newStateless)
	if err != nil {
		return err
	}
	defer group.Close()
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		defer cancel()
		os.Stdin.Read(make([]byte, 1)) // returns when the supervisor closes the pipe or exits
	}()
	events := group.Events(ctx) // subscribe before reading the state, so that no change is missed
	fmt.Println("here", net.ID().Short(), group.Status().Voters)
	if leader, ok := group.Leader(); ok {
		fmt.Println("leader", leader.Short(), 0)
	}
	for e := range events {
		switch e.Kind {
		case groups.LeaderChanged:
			if !e.Peer.IsZero() {
				fmt.Println("leader", e.Peer.Short(), 0)
			}
		case groups.MemberPromoted, groups.MemberDemoted, groups.MemberLeft:
			fmt.Println("voters", net.ID().Short(), group.Status().Voters)
		}
	}
	return nil
}
