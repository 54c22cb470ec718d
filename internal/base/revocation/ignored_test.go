package revocation

import (
	"encoding/base64"
	"strings"
	"testing"
)

// An id outside a comment is either revoked or reported.
func TestIgnoredTokens(t *testing.T) {
	t.Parallel()
	wide := func(s string) string { return strings.Join(strings.Split(s, ""), "\x00") + "\x00" }
	for _, jti := range []string{
		"QWERTYUIOPASDFGHJKLZXCVBNM", "trrtcc:0380f499-624a-be8d-9e0f-f3c9b47f2074", "73WakrfVbNJBaAmhQtEeDv", "AT.x7Kq2mZp9wLb4Rt8-Yc3Vn",
	} {
		token := "eyJhbGciOiJFZERTQSJ9." + base64.RawURLEncoding.EncodeToString([]byte(`{"jti":"`+jti+`"}`)) + ".x7Kq2mZp9wLb4Rt8"
		check := func(revoked, reported bool, texts ...string) {
			t.Helper()
			for _, text := range texts {
				if list, err := Parse([]byte(text)); err != nil || list.IDs[jti] != revoked || (list.IgnoredTokens != nil) != reported {
					t.Errorf("%q: got %+v, %v", text, list, err)
				}
			}
		}
		check(true, false, jti, token, jti+"\x1a", `"`+jti+`","Ann"`, "\xff\xfe"+wide(jti), "id "+jti+"\n"+jti,
			jti+" worker-7d9f8b6c5d-x2k4p 2027-01-01T08:00:00Z 1798790400")
		check(false, true, "id          "+jti, "id          job-7", "Bearer "+token, token[:40]+"\n"+token[40:], "ann,"+jti, "1. "+jti,
			"`"+jti+"`", "jti="+jti, jti+": stolen", "one replaced by "+jti, "one\n"+wide(jti), "\xff\xfe"+wide("one\n")+jti+" "+jti+"\n", "node 3fa9c01b7e")
		check(false, false, "# "+jti, "one # replaced by "+token, "id,holder")
	}
}
