package streams_test

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
)

// uid is an identifier with binary methods, like uuid.UUID. It cannot be decoded from an empty input.
type uid [2]byte

func (u uid) MarshalBinary() ([]byte, error) { return u[:], nil }

func (u *uid) UnmarshalBinary(b []byte) error {
	if len(b) != len(u) {
		return errors.New("invalid uid length")
	}
	copy(u[:], b)
	return nil
}

// parcelV2 is parcelV1 with an added field of a type with binary methods.
type (
	parcelV1 struct{ Name string }
	parcelV2 struct {
		Name string
		ID   uid
	}
)

func TestAddedBinaryFieldBetweenGoTypes(t *testing.T) {
	simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
		c := consume[parcelV2](t, net.Node(0), streams.Named("s"))
		send(t, produce[parcelV1](t, net.Node(1), streams.Named("s")), parcelV1{"a"})
		expect(t, c, parcelV2{Name: "a"})
	})
}

// Every consumer that was running before the producer receives the first item, although each must convert the type.
func TestJSONOmitsBinaryField(t *testing.T) {
	simulate(t, nodes(4), func(t *testing.T, net *testnet.Sim) {
		var consumers []*streams.Consumer[parcelV2]
		for i := range 3 {
			consumers = append(consumers, consume[parcelV2](t, net.Node(i), streams.Named("s")))
		}
		time.Sleep(time.Second) // only a consumer that is older than the producer is entitled to the first items
		p := produceJSON(t, net.Node(0), "s")
		sendJSON(t, p, `{"Name":"b"}`, `{"Name":"a","ID":"base64:AQI="}`)
		if err := p.Close(); err != nil {
			t.Fatal(err)
		}
		for _, c := range consumers {
			expect(t, c, parcelV2{Name: "b"}, parcelV2{"a", uid{1, 2}})
		}

		p = produceJSON(t, net.Node(0), "s")
		untyped := consumeJSON(t, net.Node(3), "s")
		within(t, 30*time.Second, "the JSON consumer", subscribed(untyped.When()))
		sendJSON(t, p, `{"Name":"c"}`)
		expectJSON(t, untyped, `{"Name":"c","ID":null}`)
	})
}

func TestJSONOmitsBinaryFieldOfTypedProducer(t *testing.T) {
	simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
		produce[parcelV2](t, net.Node(0), streams.Named("s"))
		c := consume[parcelV2](t, net.Node(1), streams.Named("s"))
		p := produceJSON(t, net.Node(0), "s")
		sendJSON(t, p, `{"Name":"a","ID":"base64:AQI="}`, `{"Name":"b"}`)
		expect(t, c, parcelV2{"a", uid{1, 2}}, parcelV2{Name: "b"})
		if err := p.Send(t.Context(), []byte(`{"ID":5}`)); !errors.Is(err, streams.ErrEncode) || !strings.Contains(err.Error(), "field ID must be") {
			t.Errorf("invalid ID: %v, want an error that names the field", err)
		}
	})
}

// A producer whose codec cannot read other types rejects the item, and the error recommends a pointer.
func TestJSONOmitsBinaryFieldOfCustomCodec(t *testing.T) {
	simulate(t, nodes(1), func(t *testing.T, net *testnet.Sim) {
		own := codec.Must(codec.For[parcelV2]())
		custom := codec.Must(codec.JSON(own.Name(), codec.Description(own)))
		produce[json.RawMessage](t, net.Node(0), streams.Named("s"), streams.WithCodec(custom))
		err := produceJSON(t, net.Node(0), "s").Send(t.Context(), []byte(`{"Name":"a"}`))
		if !errors.Is(err, streams.ErrEncode) || !strings.Contains(err.Error(), "field ID is missing") || !strings.Contains(err.Error(), "pointer") {
			t.Errorf("omitted ID: %v, want an error that names the field and recommends a pointer", err)
		}
	})
}

// A consumer whose codec cannot read other types receives the items as long as they have all fields.
func TestJSONWithBinaryFieldKeepsType(t *testing.T) {
	simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
		own := codec.Must(codec.For[parcelV2]())
		c := consume[json.RawMessage](t, net.Node(0), streams.Named("s"), streams.WithCodec(codec.Must(codec.JSON(own.Name(), codec.Description(own)))))
		p := produceJSON(t, net.Node(1), "s")
		sendJSON(t, p, `{"Name":"a","ID":"base64:AQI="}`)
		if err := p.Send(t.Context(), []byte(`{"Name":"b"}`)); !errors.Is(err, streams.ErrEncode) || !strings.Contains(err.Error(), "field ID is missing") {
			t.Errorf("omitted ID after the first item: %v", err)
		}
		expectJSON(t, c, `{"Name":"a","ID":"base64:AQI="}`)
	})
}
