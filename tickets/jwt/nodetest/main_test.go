// Package nodetest tests package jwt on nodes. As external tests of that package, these tests would make go test compile
// the groups and the collections a second time, because they import it.
package nodetest

import (
	"log/slog"
	"os"
	"testing"

	"github.com/mosaik-go/mosaik/internal/testutil/leak"
)

func TestMain(m *testing.M) {
	slog.SetDefault(slog.New(slog.DiscardHandler))
	os.Exit(leak.Check(m.Run()))
}
