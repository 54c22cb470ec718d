package cli

import (
	"bytes"
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"

	"github.com/spf13/cobra"
)

func stdinOf(ctx context.Context, in io.Reader) io.Reader {
	cmd := new(cobra.Command)
	cmd.SetContext(ctx)
	cmd.SetIn(struct{ io.Reader }{in}) // Without WriteTo, the input arrives in small parts, as from a pipe.
	return InterruptibleStdin(cmd)
}

// One Read returns the input that has arrived since the previous Read, up to a limit, and no input is lost.
func TestStdinReadsAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		want := bytes.Repeat([]byte("1234567"), ReadAheadBytes)
		in, got := stdinOf(t.Context(), bytes.NewReader(want)), make([]byte, len(want))
		first, _ := in.Read(got[:1])
		synctest.Wait()
		n, err := in.Read(got[first:])
		if err != nil || n < ReadAheadBytes || n > 2*ReadAheadBytes {
			t.Errorf("Read returned %d bytes, %v; want about %d", n, err, ReadAheadBytes)
		}
		rest, err := io.ReadAll(in)
		if err != nil || !bytes.Equal(append(got[:first+n], rest...), want) {
			t.Errorf("the input has changed, or has the error %v", err)
		}
	})
}

// An interruption discards the unread input, which must not look like the end of the input.
func TestStdinInterruptedWithUnreadInput(t *testing.T) {
	for _, size := range []int{100, 4 * ReadAheadBytes} {
		synctest.Test(t, func(t *testing.T) {
			ctx, interrupt := context.WithCancel(t.Context())
			in := stdinOf(ctx, bytes.NewReader(make([]byte, size)))
			_, _ = in.Read(make([]byte, 1))
			synctest.Wait()
			interrupt()
			synctest.Wait()
			if rest, err := io.ReadAll(in); len(rest) > 0 || !errors.Is(err, context.Canceled) {
				t.Errorf("%d bytes: got %d more bytes and %v", size, len(rest), err)
			}
		})
	}
}
