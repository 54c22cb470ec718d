//go:build linux

package howto

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/e2e/internal/build"
	"github.com/mosaik-go/mosaik/internal/testutil/netlab"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// service holds the values of the settings in the Service section of a unit.
type service map[string][]string

func readService(name string) service {
	_, section, _ := strings.Cut(string(must(os.ReadFile(filepath.Join(build.Root(), "deploy/systemd", name)))), "[Service]")
	section, _, _ = strings.Cut(section, "\n[")
	s := make(service)
	for _, m := range regexp.MustCompile(`(?m)^(\w+)=(.*)$`).FindAllStringSubmatch(section, -1) {
		s[m[1]] = append(s[m[1]], m[2])
	}
	return s
}

// script returns shell commands that build the sandbox as systemd.exec(5) describes it, and run the service in it. It
// rejects a setting whose effect it does not know.
func (s service) script(t *testing.T) string {
	var create, restrict, run strings.Builder
	writable := func(dir string) { fmt.Fprintf(&create, "mount -n --bind %s %[1]s\n", dir) }
	for key, values := range s {
		switch value := values[0]; key {
		case "StateDirectory", "RuntimeDirectory":
			dir := map[string]string{"StateDirectory": "/var/lib/", "RuntimeDirectory": "/run/"}[key] + value
			fmt.Fprintf(&create, "mkdir -p -m %s %s\n", append(s[key+"Mode"], "0755")[0], dir)
			writable(dir)
		case "ReadWritePaths":
			writable(value)
		case "ProtectSystem":
			restrict.WriteString("for dir in / /run /var/lib; do mount -n -o remount,bind,ro $dir; done\n")
		case "ProtectHome":
			restrict.WriteString("for dir in /home /root; do mount -n -t tmpfs -o ro,mode=0 tmpfs $dir; done\n")
		case "PrivateTmp":
			restrict.WriteString("for dir in /tmp /var/tmp; do mount -n -t tmpfs tmpfs $dir; done\n")
		case "UMask":
			fmt.Fprintln(&restrict, "umask", value)
		case "WorkingDirectory":
			fmt.Fprintln(&restrict, "cd", value)
		case "ExecStart":
			for _, line := range values {
				fmt.Fprintln(&run, "setpriv --no-new-privs --bounding-set -all", strings.NewReplacer("$$", "$", "%%", "%").Replace(line))
			}
		case "Type", "User", "EnvironmentFile", "NoNewPrivileges", "Restart", "RestartSec", "TimeoutStopSec", "LimitNOFILE",
			"StateDirectoryMode", "RuntimeDirectoryMode", "RuntimeDirectoryPreserve":
		default:
			t.Fatalf("the effect of %s is not tested", key)
		}
	}
	return create.String() + restrict.String() + run.String()
}

// unitHost is a directory with the parts of a file system that the units use.
type unitHost string

// command returns a command that runs a script in new mount and PID namespaces.
func (h unitHost) command(script string, env []string) *exec.Cmd {
	const mounts = "mount -n --make-rprivate /\nmount -n -t proc proc /proc\n" +
		"mount -n --bind bin /usr/local/bin\nmount -n --bind lib /var/lib\nmount -n --bind run /run\ncd /\n"
	cmd := exec.Command("/bin/sh", "-ec", mounts+script)
	cmd.Dir, cmd.Env = string(h), append([]string{"PATH=/usr/local/bin:/usr/bin:/bin"}, env...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWPID}
	return cmd
}

// testUnits checks the units with systemd, and runs the node and its backup in their sandboxes.
func testUnits(t *testing.T, bin string) {
	dir := t.TempDir()
	if err := errors.Join(os.Symlink(bin, dir+"/bin"), os.Mkdir(dir+"/lib", 0o755), os.Mkdir(dir+"/run", 0o755),
		os.CopyFS(dir+"/lib/units", os.DirFS(filepath.Join(build.Root(), "deploy/systemd")))); err != nil {
		t.Fatal(err)
	}
	host, net := unitHost(dir), must(netlab.New(1))
	t.Cleanup(net.Close)
	inside := proctest.Via(func(start func() error) error { return net.Inside(0, start) })
	run := func(script string, env ...string) (string, error) {
		return proctest.Run(t, host.command(script, env), inside, proctest.MergeStderr())
	}
	// An unknown setting is only a warning.
	if out, err := run(tier.Tool(t, "systemd-analyze") + " verify /var/lib/units/*"); err != nil || strings.Contains(out, "mosaik") {
		t.Errorf("systemd-analyze: %v\n%s", err, out)
	}

	node, backup := readService("mosaik.service"), readService("mosaik-backup.service")
	for _, key := range []string{"User", "EnvironmentFile"} {
		if len(node[key]) == 0 || !slices.Equal(node[key], backup[key]) {
			t.Errorf("%s is %q for the node, and %q for the backup", key, node[key], backup[key])
		}
	}
	file := regexp.MustCompile("(?s)```ini\n(.*?)\n```").FindSubmatch(must(os.ReadFile(filepath.Join(pagesDir, "operate/deploy.md"))))[1]
	oneHost := strings.NewReplacer("…", strings.Repeat("0123abcd", 8), "--members 3", "--members 1", "host1,host2,host3", net.Addr(0))
	env := strings.Split(oneHost.Replace(string(file)), "\n")
	proctest.Start(t, host.command(node.script(t), env), inside)
	for deadline := time.Now().Add(stepTimeout); ; time.Sleep(100 * time.Millisecond) {
		out, err := run(backup.script(t), env...)
		if err == nil && strings.Contains(out, "stock") {
			break
		}
		if time.Now().After(deadline) {
			t.Fatalf("the backup: %v\n%s", err, out)
		}
	}
	if out, err := run("mosaik advance-time shop", env...); err != nil {
		t.Errorf("a command outside the sandbox: %v\n%s", err, out)
	}
	if out, err := run(backup.script(t), append(env, "MOSAIK_REGISTRY=")...); err == nil || !strings.Contains(out, "MOSAIK_REGISTRY") {
		t.Errorf("a backup without the node's registry: %v\n%s", err, out)
	}
	// The failed run has kept the archive.
	out, err := run("cd /var/lib; stat -c mode=%a mosaik-backup/[A-Z]??.tar; mosaik restore mosaik-backup/[A-Z]??.tar --data restored")
	if err != nil || !strings.Contains(out, "mode=600") {
		t.Errorf("the restore: %v\n%s", err, out)
	}
}
