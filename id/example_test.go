package id_test

import (
	"fmt"
	"log"

	"github.com/mosaik-go/mosaik/id"
)

// The same name has the same id on every host.
func ExampleOf() {
	prices := id.Of("prices")
	fmt.Println(prices.Short(), prices == id.Of("prices"), prices == id.Of(prices.String()))
	// Output: cbcd0022f4 true true
}

func ExampleParsePeerAddr() {
	const peer = "d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a"
	addr, err := id.ParsePeerAddr(peer + "@/ip4/10.0.0.5/tcp/4001,/ip4/10.0.0.5/udp/4001/quic-v1")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(addr.ID.Short(), addr.Addrs)
	// Output: d75a980182 [/ip4/10.0.0.5/tcp/4001 /ip4/10.0.0.5/udp/4001/quic-v1]
}
