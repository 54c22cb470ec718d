package mosaik_test

import (
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/internal/node"
)

func TestMembersFromEnvironment(t *testing.T) {
	for given, want := range map[string]int{"3": 3, " 5\r\n": 5, "\ufeff\"1\"": 1, " \r\n": 0} {
		t.Setenv(mosaik.MembersEnv, given)
		if got := node.Of(openUnregistered(t, "members")).Members; got != want {
			t.Errorf("%q: got %d members, want %d", given, got, want)
		}
	}
	t.Setenv(mosaik.MembersEnv, "three")
	if got := node.Of(openUnregistered(t, "members", mosaik.WithMembers(7))).Members; got != 7 {
		t.Errorf("got %d members, want the number of the option", got)
	}
}

func TestInvalidMembersAreRejected(t *testing.T) {
	for given, want := range map[string]string{
		"three":       `MOSAIK_MEMBERS: "three" is not a number of members`,
		"host1,host2": `MOSAIK_MEMBERS: "host1,host2" is not a number of members`,
		"0":           "MOSAIK_MEMBERS: the number of members is 0, must be from 1",
		"1048577":     "must be from 1 to 1048576",
	} {
		t.Setenv(mosaik.MembersEnv, given)
		if _, err := mosaik.New(t.Context(), "members"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", given, err, want)
		}
	}
	if _, err := mosaik.New(t.Context(), "members", mosaik.WithMembers(-1)); err == nil || !strings.Contains(err.Error(), "WithMembers: ") {
		t.Errorf("got %v, want an error that names the option", err)
	}
}
