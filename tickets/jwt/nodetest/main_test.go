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
