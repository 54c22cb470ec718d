package mosaik_test

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
)

// encodings returns the variants in which shells, editors and operating systems save a string.
func encodings(text string) map[string]string {
	wide := []byte{0xff, 0xfe}
	for _, u := range utf16.Encode([]rune(text + "\r\n")) {
		wide = binary.LittleEndian.AppendUint16(wide, u)
	}
	return map[string]string{
		"as it is":                   text,
		"echo":                       text + "\n",
		"Notepad":                    "\ufeff" + text + "\r\n",
		"PowerShell":                 string(wide),
		"docker --env-file":          `"` + text + `"`,
		"a settings file of Windows": text + "\r",
		"copied from a web page":     " " + strings.ReplaceAll(text, " ", "\u00a0") + "\u200b",
		"macOS":                      strings.ReplaceAll(text, "é", "e\u0301"),
		"Windows-1252":               strings.ReplaceAll(text, "é", "\xe9"),
	}
}

// Nodes with the same secret connect, regardless of how the secret was saved.
func TestSecretIsNormalized(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		const secret = "café 7391 correct horse"
		network := vtime.Net(t, 0)
		first := network.Add(mosaik.WithSecret(secret))
		for how, text := range encodings(secret) {
			second := network.Add(mosaik.WithSecret(text))
			if err := second.Discovery().Dial(t.Context(), first.Addr()); err != nil {
				t.Errorf("%s: %q: %v", how, text, err)
			}
			second.Close()
		}
		for _, none := range []string{"\n", "\ufeff\r\n", `""`} {
			if net, err := mosaik.New(t.Context(), "written secret", mosaik.WithSecret(none), mosaik.WithoutRegistry()); err == nil {
				net.Close()
				t.Errorf("the secret %q was accepted", none)
			}
		}
	})
}

// Network names, tags and node names are normalized.
func TestNamesAreNormalized(t *testing.T) {
	t.Parallel()
	for how, text := range encodings("café orders") {
		net := openUnregistered(t, text, mosaik.WithTags(text), mosaik.WithName(text))
		if net.NetworkID() != id.Of("café orders") {
			t.Errorf("%s: %q is another network", how, text)
		}
		me := net.Discovery().Me()
		if !me.HasTag("café orders") || !me.HasTag(text) || me.NameOf(me.Tags()[0]) != "café orders" || me.Name() != "café orders" {
			t.Errorf("%s: %q: the entry is %v, tag %q", how, text, me, me.NameOf(me.Tags()[0]))
		}
		net.Close()
	}
	if net, err := mosaik.New(t.Context(), " \n", mosaik.WithoutRegistry()); err == nil {
		net.Close()
		t.Error("a name of white space was accepted")
	}
}

// An empty MOSAIK_SECRET is an error, also on one host and in an open network, unless the program sets the secret. A former
// secret may be empty. The test is not parallel because it sets the environment.
func TestEmptySecretInEnvironment(t *testing.T) {
	t.Setenv(mosaik.FormerSecretEnv, "")
	for _, empty := range []string{"", "\r\n", `""`} {
		t.Setenv(mosaik.SecretEnv, empty)
		openUnregistered(t, "empty secret", mosaik.WithSecret("from the program")).Close()
		_, err := mosaik.New(t.Context(), "empty secret", mosaik.WithoutRegistry(), mosaik.WithOpenNetwork())
		if err == nil || !strings.Contains(err.Error(), mosaik.SecretEnv+" is set but empty") {
			t.Errorf("the secret %q: got %v", empty, err)
		}
	}
}

// Key files and peer lists are accepted regardless of how they were saved.
func TestFilesAreNormalized(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "node.key")
	first := openUnregistered(t, "written files", mosaik.WithKeyFile(path))
	first.Close()
	key, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	other := openUnregistered(t, "written files")
	peers := "127.0.0.1:" + portOf(t, other) + ", localhost:" + portOf(t, other)
	texts := encodings(string(key))
	texts["copied from YAML"] = strings.ReplaceAll("\n"+string(key), "\n", "\n    ")
	texts["old Mac line ends"] = strings.ReplaceAll(string(key), "\n", "\r")
	for how, text := range texts {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		list, ok := encodings(peers)[how]
		if !ok {
			list = strings.ReplaceAll(peers, ", ", ";\r")
		}
		net, err := mosaik.New(t.Context(), "written files", mosaik.WithKeyFile(path), mosaik.WithPeers(list), mosaik.WithoutRegistry())
		if err != nil {
			t.Errorf("%s: %v", how, err)
			continue
		}
		if net.ID() != first.ID() {
			t.Errorf("%s: another key", how)
		}
		waitFor(t, time.Minute, how+": the peer is found", func() bool { return net.Discovery().Catalog().Len() > 0 })
		net.Close()
	}
}
