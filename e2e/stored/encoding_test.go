package stored

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
)

// Names and secrets in Windows-1252 never open an empty collection. Their error names a conversion, whose result opens the store.
func TestWindows1252(t *testing.T) {
	withCluster(t, "v0.14-windows-1252", func(c *cluster) {
		c.network = "café"
		n := c.start()
		for what, err := range map[string]error{
			"network name":    errorOf(mosaik.New(n.ctx, "caf\xe9")),
			"network secret":  errorOf(mosaik.New(n.ctx, "café", mosaik.WithSecret("Schl\xfcssel"))),
			"collection name": errorOf(collections.NewMap[string, int](n.Network, "Preise in \x80", collections.WithSecret("Schlüssel"))),
			"secret":          errorOf(collections.NewMap[string, int](n.Network, "Preise in €", collections.WithSecret("Schl\xfcssel\r\n"))),
			"former secret":   errorOf(collections.NewMap[string, int](n.Network, "Preise in €", collections.WithChangedSecret("Schl\xfcssel", "new"))),
		} {
			equal("the error for the "+what+" names the conversion", strings.Contains(fmt.Sprint(err), "iconv -f WINDOWS-1252 -t UTF-8"), true)
		}
		for _, key := range []groups.Key{groups.KeyFrom("Schl\xfcssel"), groups.OpenKey("caf\xe9"), groups.OpenKey("shop").Derive("caf\xe9")} {
			equal("Join rejects the key", key.IsZero(), true)
		}

		m := must(collections.NewMap[string, int](n.Network, "Preise in €", collections.WithSecret("Schlüssel\r\n")))
		check(m.When().Online(n.ctx))
		price, _ := m.Get("tea")
		equal("the stored value", price, 9)
	})
}
