// This program wrote the archive v0.14-windows-1252 in a checkout of d4eec7ce. Its argument is the node's directory.
package main

import (
	"context"
	"os"
	"path/filepath"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func main() {
	ctx, dir := context.Background(), os.Args[1]
	store := must(pebble.Open(filepath.Join(dir, "store")))
	net := must(mosaik.New(ctx, "caf\xe9", mosaik.WithKeyFile(filepath.Join(dir, "node.key")), mosaik.WithStorage(store),
		mosaik.WithName("box"), mosaik.WithoutRegistry()))
	m := must(collections.NewMap[string, int](net, "Preise in \x80", collections.WithSecret("Schl\xfcssel\r\n")))
	must(m.Put(ctx, "tea", 9))
}
