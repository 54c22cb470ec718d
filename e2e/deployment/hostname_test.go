//go:build linux

package deployment

import (
	"fmt"
	"os"
	"sync"
	"syscall"
	"testing"
)

// hostsFile is the system's table of host names. The tests mount a private copy over it.
const hostsFile = "/etc/hosts"

var mountHostsFile = sync.OnceValue(func() error {
	own, err := os.CreateTemp("", "hosts")
	if err != nil {
		return err
	}
	own.Close()
	defer os.Remove(own.Name())
	return syscall.Mount(own.Name(), hostsFile, "", syscall.MS_BIND, "")
})

// publish makes name resolve to the current address of a host.
func (d *deployment) publish(name string, host int) {
	d.t.Helper()
	if err := mountHostsFile(); err != nil {
		d.t.Fatal(err)
	}
	if err := os.WriteFile(hostsFile, fmt.Appendf(nil, "127.0.0.1 localhost\n%s %s\n", d.net.Addr(host), name), 0o644); err != nil {
		d.t.Fatal(err)
	}
	d.logf("%s is %s", name, d.net.Addr(host))
}

// Peers can be configured by host name. A host that changes its address is found when the name is resolved again.
func TestHostNames(t *testing.T) {
	d := deploy(t, 2)
	const name = "prices-0.test"
	d.publish(name, 0)
	first := d.start(0, nil)
	first.awaitVoters(1)
	second := d.start(1, []string{name + ":4001"})
	second.awaitVoters(2)
	first.stop()
	second.awaitVoters(1)

	if err := d.net.Move(0); err != nil {
		t.Fatal(err)
	}
	d.publish(name, 0)
	d.start(0, nil).awaitVoters(2)
}
