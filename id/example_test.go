package id_test

import (
	"fmt"

	"github.com/mosaik-go/mosaik/id"
)

// The same name has the same id on every host.
func ExampleOf() {
	prices := id.Of("prices")
	fmt.Println(prices.Short(), prices == id.Of("prices"), prices == id.Of(prices.String()))
	// Output: cbcd0022f4 true true
}
