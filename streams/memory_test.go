package streams_test

import (
	"bytes"
	"fmt"
	"testing"
	"unsafe"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
	"github.com/mosaik-go/mosaik/streams"
)

type page struct {
	Title string
	Body  []byte
}

// pageSizes are close to the sizes of the pooled receive buffers.
var pageSizes = []int{0, 1, 5_000, 30_000, 64 << 10, 64 << 10, 70_000, 140_000, 64 << 10, 300_000, 9_000, 1_000_000}

// sendPages sends pages of every size several times, to a local consumer and two remote consumers. The body of a page
// repeats one byte, and the title is the page's number.
func sendPages(t *testing.T, opts ...streams.Option) (consumers []*streams.Consumer[page], count int) {
	t.Helper()
	net := connected(t, "tcp", 2)
	count = 4 * len(pageSizes)
	for _, i := range []int{0, 1, 1} {
		consumers = append(consumers, consume[page](t, net.Node(i), opts...))
	}
	p := produce[page](t, net.Node(0), streams.OnlineWhen(streams.AtLeast(len(consumers))))
	go func() {
		for i := range count {
			if p.Send(t.Context(), page{fmt.Sprint(i), bytes.Repeat([]byte{byte(i)}, pageSizes[i%len(pageSizes)])}) != nil {
				return
			}
		}
	}()
	return consumers, count
}

// receivePage receives a page and checks its contents.
func receivePage(t *testing.T, c *streams.Consumer[page], i int) page {
	t.Helper()
	v, err := c.Recv(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if want := pageSizes[i%len(pageSizes)]; v.Title != fmt.Sprint(i) || !bytes.Equal(v.Body, bytes.Repeat([]byte{byte(i)}, want)) {
		t.Fatalf("item %d is %q with %d bytes, want %d bytes with the right contents", i, v.Title, len(v.Body), want)
	}
	return v
}

// The program owns the items that it receives: retained items never change, and modifications are not visible to other
// consumers.
func TestReceivedItemsAreNotShared(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		consumers, count := sendPages(t)
		kept := make([][]page, len(consumers))
		for i := range count {
			for c, in := range consumers {
				v := receivePage(t, in, i)
				for j := range v.Body {
					v.Body[j] += byte(c + 1)
				}
				kept[c] = append(kept[c], v)
			}
		}
		for c, items := range kept {
			for i, v := range items {
				if v.Title != fmt.Sprint(i) || !bytes.Equal(v.Body, bytes.Repeat([]byte{byte(i + c + 1)}, len(v.Body))) {
					t.Errorf("consumer %d: item %d, of %d bytes, has changed", c, i, len(v.Body))
				}
			}
		}
	})
}

// A []byte that arrives alone in a frame is decoded without a copy, and still belongs to the program.
func TestReceivedBytesAreNotShared(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		net := connected(t, "tcp", 2)
		for _, c := range []codec.Codec[[]byte]{codec.Must(codec.For[[]byte]()), codec.Raw[[]byte](), codec.Must(codec.CBOR[[]byte]())} {
			opts := []streams.Option{streams.WithCodec(c), streams.Named(c.Name())}
			var consumers []*streams.Consumer[[]byte]
			for _, i := range []int{0, 0, 1, 1} {
				consumers = append(consumers, consume[[]byte](t, net.Node(i), opts...))
			}
			p := produce[[]byte](t, net.Node(0), append(opts, streams.OnlineWhen(streams.AtLeast(len(consumers))))...)
			sizes := []int{1, 5_000, 5_000, 5_000, 30_000, 64 << 10, 64 << 10, 70_000, 64 << 10, 9_000, 9_000}
			var kept [][]byte
			for range 2 {
				for _, size := range sizes {
					send(t, p, make([]byte, size))
				}
				for _, in := range consumers {
					for _, size := range sizes {
						v, err := in.Recv(t.Context())
						if err != nil || !bytes.Equal(v, make([]byte, size)) {
							t.Fatalf("%s: the item of %d bytes is wrong: %v", c.Name(), size, err)
						}
						kept = append(kept, v)
						copy(v, bytes.Repeat([]byte{byte(len(kept))}, size))
					}
				}
			}
			for i, v := range kept {
				if bytes.Count(v, []byte{byte(i + 1)}) != len(v) {
					t.Errorf("%s: item %d, of %d bytes, has changed", c.Name(), i, len(v))
				}
			}
		}
	})
}

// With ReuseMemory, the bytes of an item are valid until the next receive, which may reuse their memory.
func TestReuseMemory(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		consumers, count := sendPages(t, streams.ReuseMemory())
		kept, addresses, long := make([][]page, len(consumers)), make([]map[*byte]bool, len(consumers)), 0
		for i := range count {
			for c, in := range consumers {
				v := receivePage(t, in, i)
				// retaining v keeps the garbage collector from reusing the address
				kept[c] = append(kept[c], v)
				if len(v.Body) < 30_000 {
					continue
				}
				if addresses[c] == nil {
					addresses[c] = make(map[*byte]bool)
				}
				addresses[c][unsafe.SliceData(v.Body)] = true
				long++
			}
		}
		for c, items := range kept {
			for i, v := range items {
				if v.Title != fmt.Sprint(i) {
					t.Errorf("consumer %d: the title of item %d has changed to %q", c, i, v.Title)
				}
			}
			if remote := c > 0; remote && len(addresses[c]) >= long/len(consumers) {
				t.Errorf("consumer %d: all %d items had different addresses", c, len(addresses[c]))
			}
		}
	})
}

// ReuseMemory also works with other codecs, including codecs that always copy.
func TestReuseMemoryOtherCodecs(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		net := connected(t, "tcp", 2)
		for _, c := range []codec.Codec[[]byte]{codec.Raw[[]byte](), codec.Must(codec.CBOR[[]byte]())} {
			opts := []streams.Option{streams.WithCodec(c), streams.Named(c.Name())}
			p := produce[[]byte](t, net.Node(0), opts...)
			in := consume[[]byte](t, net.Node(1), append(opts, streams.ReuseMemory())...)
			for i := range 10 {
				send(t, p, bytes.Repeat([]byte{byte(i)}, 64<<10))
				if v, err := in.Recv(t.Context()); err != nil || !bytes.Equal(v, bytes.Repeat([]byte{byte(i)}, 64<<10)) {
					t.Errorf("%s: item %d is wrong: %v", c.Name(), i, err)
				}
			}
		}
	})
}
