package mosaik

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/names"
)

// defaultName returns the names of the host and the program, such as db1/prices.
func defaultName() string {
	host, _ := os.Hostname()
	host, _, _ = strings.Cut(host, ".")
	program := strings.TrimSuffix(filepath.Base(os.Args[0]), ".exe")
	return names.Clean(strings.Trim(host+"/"+program, "/"))
}

// networkName returns the display name of a network: the name passed to New, or the short id if that name is an id.
func networkName(network string) string {
	if x := id.Of(network); x.String() == network {
		return x.Short()
	}
	return names.Clean(network)
}
