package client

import (
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/policy/overload"
)

func TestWriteShare(t *testing.T) {
	const full, far = overload.FullShare, time.Second
	put := func(size int) replica.Command {
		return replica.Command{Do: []replica.Op{{Act: replica.Put, Value: replica.Text(strings.Repeat("v", size))}}}
	}
	checked := put(1024)
	checked.If = []replica.Check{{Value: &checked.Do[0].Value}}
	for name, c := range map[string]struct {
		commands []replica.Command
		rtt      time.Duration
		want     overload.Share
	}{
		"unknown distance": {[]replica.Command{put(1)}, 0, full},
		"near":             {[]replica.Command{put(1)}, 100 * time.Millisecond, full},
		"200 ms":           {[]replica.Command{put(1)}, 200 * time.Millisecond, full / 2},
		"far":              {[]replica.Command{put(1)}, far, full / 4},
		"2 KiB":            {[]replica.Command{put(2048)}, far, full / 2},
		"with a check":     {[]replica.Command{checked}, far, full / 2},
		"large":            {[]replica.Command{put(1 << 20)}, far, full},
		"several commands": {[]replica.Command{put(1), put(1)}, far, full},
	} {
		if got := writeShare(c.commands, c.rtt); got != c.want {
			t.Errorf("%s: the share is %d, want %d", name, got, c.want)
		}
	}
}
