package jwt

import (
	"slices"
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

// A validator with audiences accepts a token if and only if the token has one of them. A validator without audiences
// accepts a token if and only if the token has none. The rule is the same for bearer tokens and for tickets.
func TestAudiences(t *testing.T) {
	t.Parallel()
	k := newKeyFor(t, "HS256")
	lists := [][]string{{}} // all lists of up to three names
	for i := 0; len(lists[i]) < 3; i++ {
		for _, name := range []string{"a", "b", "c"} {
			lists = append(lists, append(slices.Clone(lists[i]), name))
		}
	}
	expires := time.Now().Add(time.Hour).Unix()
	for _, own := range [][]string{nil, {"a"}, {"a", "b"}, {"ab"}} {
		opts := []Option{Keys(k)}
		if len(own) > 0 {
			opts = append(opts, Audience(own...))
		}
		v, err := NewBearerValidator(opts...)
		if err != nil {
			t.Fatal(err)
		}
		ofTickets := newValidator(t, opts...)
		for _, list := range lists {
			isShared := slices.ContainsFunc(list, func(name string) bool { return slices.Contains(own, name) })
			want := isShared || len(own)+len(list) == 0
			forms := []claims{{"exp": expires, "aud": list}}
			switch len(list) {
			case 0:
				forms = append(forms, claims{"exp": expires})
			case 1:
				forms = append(forms, claims{"exp": expires, "aud": list[0]})
			}
			for _, c := range forms {
				_, _, asBearer := v.Validate(t.Context(), string(sign(t, k, nil, c)))
				c["sub"] = holder.String()
				_, asTicket := ofTickets.validate(t.Context(), sign(t, k, nil, c), holder, time.Now())
				for kind, err := range map[string]error{"bearer token": asBearer, "ticket": asTicket} {
					if (err == nil) != want || err != nil && !strings.Contains(err.Error(), "aud is ") {
						t.Errorf("%s with aud %#v at a validator for %q: got %v, want accepted: %v", kind, c["aud"], own, err, want)
					}
				}
			}
		}
	}
}
