package streams_test

import (
	"encoding/json"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
)

type (
	cents  int64
	amount int64 // the new name of cents
)

// sealed is a generic type with binary methods.
type sealed[T any] struct{ body T }

func (s sealed[T]) MarshalBinary() ([]byte, error)  { return json.Marshal(s.body) }
func (s *sealed[T]) UnmarshalBinary(b []byte) error { return json.Unmarshal(b, &s.body) }

// advisedName returns the stream name that a waiting consumer advises, or an empty string.
func advisedName[T any](c *streams.Consumer[T]) string {
	time.Sleep(5 * time.Second)
	if match := regexp.MustCompile(`streams\.Named\("(.*)"\)`).FindStringSubmatch(c.Status().Note); match != nil {
		return match[1]
	}
	return ""
}

// A stream without a name follows the name of its type. The consumer's status names the other stream, and how to receive it.
func TestRenamedItemType(t *testing.T) {
	simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
		c, named := consume[amount](t, net.Node(1)), consume[amount](t, net.Node(1), streams.Named("totals"))
		produce[msg](t, net.Node(0))
		produce[cents](t, net.Node(0), streams.Named("temperatures"))
		if advisedName(c) != "" {
			t.Errorf("beside unrelated streams: %v", c.Status())
		}

		p := produce[cents](t, net.Node(0))
		if want := "github.com/mosaik-go/mosaik/streams_test.cents"; p.Name() != want {
			t.Errorf("the stream is %q, want %q", p.Name(), want)
		}
		name := advisedName(c)
		if s := c.Status(); name == "" || !strings.Contains(s.String(), `"streams_test.cents"`) {
			t.Fatalf("beside the stream of the former type: %v", s)
		}
		if s := net.Node(1).Status(); !strings.Contains(s.String(), name) {
			t.Errorf("the node's status lacks the stream: %v", s)
		}
		if advisedName(named) != "" {
			t.Errorf("a consumer of a named stream: %v", named.Status())
		}
		advised := consume[amount](t, net.Node(1), streams.Named(name))
		send(t, p, 5)
		expect(t, advised, 5)

		p.Close()
		if advisedName(c) != "" {
			t.Errorf("after the producer has closed: %v", c.Status())
		}
	})
}

// A renamed type argument changes the default name of a stream, but not its item type.
func TestRenamedTypeArgument(t *testing.T) {
	simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
		p := produce[sealed[cents]](t, net.Node(0))
		name := advisedName(consume[sealed[amount]](t, net.Node(1)))
		c := consume[sealed[amount]](t, net.Node(1), streams.Named(name))
		send(t, p, sealed[cents]{5})
		expect(t, c, sealed[amount]{5})
	})
}
