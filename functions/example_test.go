package functions_test

import (
	"context"
	"errors"
	"fmt"
	"log"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/functions"
)

// openNode returns a node without peers. Handlers and callers on one node behave as they do on two nodes.
func openNode() *mosaik.Network {
	net, err := mosaik.New(context.Background(), "example", mosaik.WithoutRegistry())
	if err != nil {
		log.Fatal(err)
	}
	return net
}

// A node serves a function under a name, and any node of the network calls it by that name.
func Example() {
	net := openNode()
	defer net.Close()

	_, err := functions.Serve(net, "greet", func(_ context.Context, name string) (string, error) {
		return "hello " + name, nil
	})
	if err != nil {
		log.Fatal(err)
	}

	greet, err := functions.NewCaller[string, string](net, "greet") // on this node or any other
	if err != nil {
		log.Fatal(err)
	}
	defer greet.Close()
	fmt.Println(greet.Call(context.Background(), "world"))
	// Output: hello world <nil>
}

// A definition keeps the name, the types and the options of a function in one place for both sides.
func ExampleDefine() {
	square := functions.Define[int, int]("square", functions.Idempotent())

	net := openNode()
	defer net.Close()
	if _, err := square.Serve(net, func(_ context.Context, n int) (int, error) { return n * n, nil }); err != nil {
		log.Fatal(err)
	}
	caller, err := square.Caller(net)
	if err != nil {
		log.Fatal(err)
	}
	defer caller.Close()
	fmt.Println(caller.Call(context.Background(), 12))
	// Output: 144 <nil>
}

// The caller receives the code and the message of the function's error.
func ExampleErrorf() {
	net := openNode()
	defer net.Close()
	_, err := functions.Serve(net, "read", func(_ context.Context, name string) ([]byte, error) {
		return nil, functions.Errorf(functions.NotFound, "no file %q", name)
	})
	if err != nil {
		log.Fatal(err)
	}
	read, err := functions.NewCaller[string, []byte](net, "read")
	if err != nil {
		log.Fatal(err)
	}
	defer read.Close()

	_, err = read.Call(context.Background(), "cat.jpg")
	if e, ok := errors.AsType[*functions.Error](err); ok {
		fmt.Printf("%v: %s\n", e.Code, e.Message)
	}
	// Output: not found: no file "cat.jpg"
}

// A streaming function sends any number of items in response to one request.
func ExampleServeStream() {
	net := openNode()
	defer net.Close()
	_, err := functions.ServeStream(net, "countdown", func(_ context.Context, from int, send func(int) error) error {
		for n := from; n > 0; n-- {
			if err := send(n); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		log.Fatal(err)
	}
	countdown, err := functions.NewCaller[int, int](net, "countdown")
	if err != nil {
		log.Fatal(err)
	}
	defer countdown.Close()

	for n, err := range countdown.CallStream(context.Background(), 3) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(n)
	}
	// Output:
	// 3
	// 2
	// 1
}

// A program that does not have the Go types of a function can call it with JSON.
func ExampleCallJSON() {
	type size struct{ Width, Height int }

	net := openNode()
	defer net.Close()
	_, err := functions.Serve(net, "halve", func(_ context.Context, s size) (size, error) {
		return size{s.Width / 2, s.Height / 2}, nil
	})
	if err != nil {
		log.Fatal(err)
	}

	for response, err := range functions.CallJSON(context.Background(), net, "halve", `{"Width":640,"Height":480}`) {
		fmt.Println(response, err)
	}
	// Output: {"Width":320,"Height":240} <nil>
}
