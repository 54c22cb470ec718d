package transport

import (
	"strings"
	"testing"
)

// SplitAddress accepts all supported notations.
func TestSplitAddress(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]struct {
		host string
		port int
	}{
		"10.0.0.5:7":            {"10.0.0.5", 7},
		"10.0.0.5":              {"10.0.0.5", DefaultPort},
		"::1":                   {"::1", DefaultPort},
		"[::1]":                 {"::1", DefaultPort},
		"2001:db8::1234":        {"2001:db8::1234", DefaultPort},
		"fd00::1:a":             {"fd00::1:a", DefaultPort},
		"1:2:3:4:5:6:7:8":       {"1:2:3:4:5:6:7:8", DefaultPort},
		"[::1:4801]":            {"::1:4801", DefaultPort},
		"[fd00::5]:65535":       {"fd00::5", 65535},
		"fe80::1%eth0":          {"fe80::1%eth0", DefaultPort},
		"[fe80::1%eth0]:7":      {"fe80::1%eth0", 7},
		"::1:40001":             {"::1", 40001},
		"1:2:3:4:5:6:7:8:4001":  {"1:2:3:4:5:6:7:8", 4001},
		"[::ffff:10.0.0.5]:7":   {"10.0.0.5", 7},
		"node-1.example":        {"node-1.example", DefaultPort},
		"node_1":                {"node_1", DefaultPort},
		"seed.example.com.:80":  {"seed.example.com.", 80},
		"Node-1.Example:04001":  {"Node-1.Example", 4001},
		"::ffff:10.0.0.5":       {"10.0.0.5", DefaultPort},
		"[1:2:3:4:5:6:7:8]:443": {"1:2:3:4:5:6:7:8", 443},
	} {
		if host, port, err := SplitAddress(text); err != nil || host != want.host || port != want.port {
			t.Errorf("%q: %q, %d, %v", text, host, port, err)
		}
	}
}

// An invalid address is rejected with an error that explains the problem.
func TestBadAddress(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"":                         "empty",
		"::1:4801":                 "write [::1]:4801, or [::1:4801]",
		"fd00::5:1":                "write [fd00::5]:1, or [fd00::5:1]",
		"${HOST_IP}:31001":         "variable",
		"$(HOST_IP)":               "variable",
		"$HOST_IP:4001":            "variable",
		"{{":                       "placeholder",
		"tcp://10.0.0.5:4001/":     "write 10.0.0.5:4001, without tcp://",
		"4001":                     "such as 10.0.0.5:4001",
		":4001":                    "host is missing",
		"a:":                       "port",
		"a:0":                      "port",
		"a:+1":                     "port",
		"a:65536":                  "port",
		"a:http":                   `"http"`,
		"0.0.0.0:4001":             "others can dial",
		"::":                       "others can dial",
		"fe80::1":                  "link-local",
		"10.0.0.256":               "neither",
		"10.0.0.5.6:1":             "neither",
		"a]":                       "neither",
		"[a]x:1":                   "neither",
		"a:1:2":                    "neither",
		"[a":                       "neither",
		"[]":                       "neither",
		"a b":                      "neither",
		"a,b":                      "neither",
		"a..b":                     "neither",
		"10.0.0.5\n:1":             "neither",
		"id@/ip4/1.2.3.4":          "neither",
		strings.Repeat("a", 64):    "neither",
		strings.Repeat("a.", 200):  "neither",
		strings.Repeat("1:", 7):    "port",
		"[10.0.0.5:4001]":          "neither",
		"10.0.0.5:4001|10.0.0.6:1": "neither",
	} {
		if host, port, err := SplitAddress(text); err == nil {
			t.Errorf("%q is %q, %d, want an error", text, host, port)
		} else if !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v; want %q in it", text, err, want)
		}
	}
	if _, _, err := SplitAdvertised("[fe80::1%eth0]:4001"); err != ErrLinkLocal {
		t.Errorf("an advertised link-local address: %v", err)
	}
	if _, _, err := SplitAdvertised("fd00::5"); err == nil || !strings.Contains(err.Error(), "write [fd00::5]:4001") {
		t.Errorf("an advertised address without a port: %v", err)
	}
}
