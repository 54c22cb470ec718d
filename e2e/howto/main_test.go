package howto

import (
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/internal/testutil/leak"
	"github.com/mosaik-go/mosaik/internal/testutil/netlab"
	"github.com/mosaik-go/mosaik/internal/testutil/parallel"
)

// TestMain runs the tests. When the test binary is invoked as curl, it implements the subset of curl that the pages
// use.
func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) == "curl" {
		if err := curl(os.Args[1:]); err != nil {
			fmt.Fprintln(os.Stderr, "curl:", err)
			os.Exit(1)
		}
		return
	}
	parallel.Tests(8)
	os.Exit(netlab.Main(func() int { return leak.Check(m.Run()) }))
}

// curl sends a request: [-f] [-X METHOD] [-H HEADER|@-] [-d BODY] [-o FILE] [--cacert FILE] ADDRESS.
func curl(args []string) error {
	flags := flag.NewFlagSet("curl", flag.ContinueOnError)
	method := flags.String("X", "GET", "")
	header := flags.String("H", "", "")
	flags.Bool("f", true, "") // an error status always fails
	body := flags.String("d", "", "")
	file := flags.String("o", "", "")
	caFile := flags.String("cacert", "", "")
	if err := flags.Parse(args); err != nil {
		return err
	}
	url := flags.Arg(0)
	if *caFile != "" {
		os.Setenv("SSL_CERT_FILE", *caFile)
	} else {
		url = "http://" + url
	}
	r, err := http.NewRequest(*method, url, strings.NewReader(*body))
	if err != nil {
		return err
	}
	if *header == "@-" {
		line, err := io.ReadAll(os.Stdin)
		if err != nil {
			return err
		}
		*header = strings.TrimSpace(string(line))
	}
	if name, value, ok := strings.Cut(*header, ": "); ok {
		r.Header.Set(name, value)
	}
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	out := os.Stdout
	if *file != "" {
		if out, err = os.Create(*file); err != nil {
			return err
		}
		defer out.Close()
	}
	if _, err = io.Copy(out, resp.Body); err != nil {
		return err
	}
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("the server responded with %s", resp.Status)
	}
	return nil
}
