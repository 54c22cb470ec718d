package credentials

import (
	"io"
	"testing"

	"github.com/spf13/cobra"
)

func TestTokenToRevoke(t *testing.T) {
	cmd := new(cobra.Command)
	cmd.SetErr(io.Discard)
	for want, args := range map[bool][]string{
		true: {"QWERTYUIOPASDFGHJKLZXCVBNM", "trrtcc:0380f499-624a-be8d-9e0f-f3c9b47f2074", "73WakrfVbNJBaAmhQtEeDv",
			"AT.x7Kq2mZp9wLb.oar4Rt8", "x7Kq2mZp9wLb+4Rt8Yc3AA==", "42", "auth0|123"},
		false: {"worker.tokn", "token", "worker-1", "tokens/worker", "./123", "shop.worker.token", "eyJhbGciOiJFZERTQSJ9.eyJqdGk1", "token.go",
			"x7Kq2mZp/9wLb+4Rt8Yc3A=="},
	} {
		for _, arg := range args {
			for _, isID := range []bool{false, true} {
				if token, err := tokenToRevoke(cmd, arg, isID); (err == nil && token.ID == arg) != (want || isID) {
					t.Errorf("%q with --id=%v: got %q, %v", arg, isID, token.ID, err)
				}
			}
		}
	}
}
