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

// publish makes the names resolve to the current addresses of hosts 0, 1 and so on.
func (d *deployment) publish(names ...string) {
	d.t.Helper()
	if err := mountHostsFile(); err != nil {
		d.t.Fatal(err)
	}
	table := []byte("127.0.0.1 localhost\n")
	for host, name := range names {
		table = fmt.Appendf(table, "%s %s\n", d.net.Addr(host), name)
		d.logf("%s is %s", name, d.net.Addr(host))
	}
	if err := os.WriteFile(hostsFile, table, 0o644); err != nil {
		d.t.Fatal(err)
	}
}

// Peers can be configured by host name. Hosts recognize their own names in the list, and bootstrap the group once all have responded.
// A host that changes its address is found when the name is resolved again.
func TestHostNames(t *testing.T) {
	d := deploy(t, 2)
	names := []string{"prices-0.test", "prices-1.test"}
	d.publish(names...)
	first := d.start(0, names)
	first.staysOffline(names[1] + " has not responded")
	second := d.start(1, []string{names[0] + ":4001", names[1]})
	second.awaitVoters(2)
	first.stop()
	second.awaitVoters(1)

	if err := d.net.Move(0); err != nil {
		t.Fatal(err)
	}
	d.publish(names...)
	d.start(0, nil).awaitVoters(2)
}
