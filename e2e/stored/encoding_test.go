package stored

import (
	"testing"

	"github.com/mosaik-go/mosaik/collections"
)

// A store whose ids derive from names and a secret in Windows-1252 opens with those bytes, and with their UTF-8.
func TestWindows1252(t *testing.T) {
	for encoding, text := range map[string]struct{ network, name, secret string }{
		"Windows-1252": {"caf\xe9", "Preise in \x80", "Schl\xfcssel\r\n"},
		"UTF-8":        {"café", "Preise in €", "Schlüssel"},
	} {
		t.Run(encoding, func(t *testing.T) {
			withCluster(t, "v0.14-windows-1252", func(c *cluster) {
				c.network = text.network
				n := c.start()
				m := must(collections.NewMap[string, int](n.Network, text.name, collections.WithSecret(text.secret)))
				check(m.When().Online(n.ctx))
				price, _ := m.Get("tea")
				equal("the stored value", price, 9)
			})
		})
	}
}
