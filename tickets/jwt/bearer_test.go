package jwt

import (
	"strings"
	"testing"
	"time"
)

func TestBearerWithHashAsSubject(t *testing.T) {
	t.Parallel()
	k := newKeyFor(t, "EdDSA")
	signer, err := NewIssuer(k)
	if err != nil {
		t.Fatal(err)
	}
	token, err := signer.IssueBearer(time.Hour, Subject(holder.String()))
	if err != nil {
		t.Fatal(err)
	}
	v, err := NewBearerValidator(Keys(k))
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := v.Validate(t.Context(), token); err != nil {
		t.Error(err)
	}
	checkRejected(t, newValidator(t, Keys(k)), []byte(token), holder, time.Now(), "not a ticket")
}

// The warning does not reveal the bad line, which may have a secret.
func TestBearerWarnsAboutBadLine(t *testing.T) {
	t.Parallel()
	v, err := NewBearerValidator(Keys(newKeyFor(t, "EdDSA")), RevokedFile(keyFileWith(t, "revoked", "one\n<73WakrfVbNJBaAmhQtEeDv>")))
	if err != nil {
		t.Fatal(err)
	}
	if got := v.Warnings(); len(got) != 1 || !strings.Contains(got[0], "line 2 ") || strings.Contains(got[0], "73Wakr") {
		t.Errorf("got %q", got)
	}
}
