// Package mosaikcluster runs three "mosaik node" processes for the benchmarks of the Python and JavaScript clients. It
// works only on Linux.
package mosaikcluster

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/mosaik-go/mosaik/bench/server"
)

// Token is the bearer token of the nodes' HTTP API.
const Token = "the-token-of-this-benchmark"

// Env returns the environment in which a command finds the nodes that [Start] has started in dir.
func Env(dir string) []string {
	return append(os.Environ(), "MOSAIK_WEB_TOKEN="+Token, "MOSAIK_REGISTRY="+filepath.Join(dir, "registry"), "MOSAIK_REACH=host")
}

// Start starts three nodes that store their data below dir and sync each write on a quorum. It passes the functions that
// stop them to onStop, waits until the first node is ready, and returns the URLs of the nodes. The first node is the
// preferred leader of all collections. env has further environment variables of the nodes.
func Start(ctx context.Context, command, dir string, onStop func(func()), env ...string) (urls []string, err error) {
	for i := 1; i <= 3; i++ {
		port, err := server.FreePort()
		if err != nil {
			return nil, err
		}
		address := fmt.Sprint("127.0.0.1:", port)
		cmd := exec.Command(command, "node", "bench", "--members", "3", "--data", filepath.Join(dir, fmt.Sprint(i)), "--http", address,
			"--tag", fmt.Sprint("node", i), "--prefer-leader", "node1")
		cmd.Env = append(Env(dir), env...)
		if err := server.Start(ctx, cmd, nil, onStop, server.Listens(address)); err != nil {
			return nil, err
		}
		urls = append(urls, "http://"+address)
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	return urls, server.Poll(ctx, func() error {
		response, err := (&http.Client{Timeout: 5 * time.Second}).Get(urls[0] + "/ready")
		if err != nil {
			return err
		}
		response.Body.Close()
		if response.StatusCode != http.StatusOK {
			return errors.New(response.Status)
		}
		return nil
	})
}
