//go:build linux && amd64

package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"syscall"
	"unsafe"
)

// startNetwork configures the first Ethernet interface by DHCP. It starts a goroutine that maintains the lease, even if
// the first attempts fail.
func startNetwork() error {
	if err := linkUp("lo"); err != nil {
		return err
	}
	interfaces, err := net.Interfaces()
	if err != nil {
		return err
	}
	for _, i := range interfaces {
		if i.Flags&net.FlagLoopback != 0 || len(i.HardwareAddr) != 6 {
			continue
		}
		if err := linkUp(i.Name); err != nil {
			return err
		}
		c := dhcpClient{i}
		l, err := c.acquire(bootAttempts)
		if err == nil {
			err = l.apply(i.Name)
		}
		go c.maintain(l)
		return err
	}
	return errors.New("no network interface found")
}

// ifreq is the kernel's struct ifreq, the argument of the ioctls that configure an interface.
type ifreq struct {
	name  [syscall.IFNAMSIZ]byte
	value [24]byte
}

// socketIoctl performs an ioctl on a temporary IPv4 socket.
func socketIoctl(request uintptr, arg unsafe.Pointer) error {
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_DGRAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer syscall.Close(fd)
	if _, _, errno := syscall.Syscall(syscall.SYS_IOCTL, uintptr(fd), request, uintptr(arg)); errno != 0 {
		return errno
	}
	return nil
}

// addressIoctl performs an ioctl that sets the address or the netmask of the named interface.
func addressIoctl(request uintptr, name string, ip net.IP) error {
	r := new(ifreq)
	copy(r.name[:], name)
	putSockaddr(r.value[:], ip)
	return socketIoctl(request, unsafe.Pointer(r))
}

// putSockaddr writes a struct sockaddr_in without a port into dst, which must be zeroed. A nil ip means 0.0.0.0.
func putSockaddr(dst []byte, ip net.IP) {
	binary.NativeEndian.PutUint16(dst, syscall.AF_INET)
	copy(dst[4:], ip.To4())
}

// linkUp enables the named interface.
func linkUp(name string) error {
	r := new(ifreq)
	copy(r.name[:], name)
	binary.NativeEndian.PutUint16(r.value[:], syscall.IFF_UP|syscall.IFF_RUNNING)
	if err := socketIoctl(syscall.SIOCSIFFLAGS, unsafe.Pointer(r)); err != nil {
		return fmt.Errorf("bring up %s: %w", name, err)
	}
	return nil
}

// apply configures the named interface and writes the name servers to /etc/resolv.conf.
func (l *lease) apply(name string) error {
	if err := l.configure(name); err != nil {
		return err
	}
	logf("%s has the address %s", name, l.ack.YourIPAddr)
	var conf strings.Builder
	for _, server := range l.ack.DNS() {
		fmt.Fprintln(&conf, "nameserver", server)
	}
	return os.WriteFile("/etc/resolv.conf", []byte(conf.String()), 0o644)
}

// configure sets the address, the netmask and the default route of the named interface.
func (l *lease) configure(name string) error {
	if err := addressIoctl(syscall.SIOCSIFADDR, name, l.ack.YourIPAddr); err != nil {
		return fmt.Errorf("set the address of %s: %w", name, err)
	}
	if err := addressIoctl(syscall.SIOCSIFNETMASK, name, net.IP(l.ack.SubnetMask())); err != nil {
		return fmt.Errorf("set the netmask of %s: %w", name, err)
	}
	routers := l.ack.Router()
	if len(routers) == 0 || routers[0].IsUnspecified() {
		return nil
	}
	const destination, gateway, netmask, flags = 8, 24, 40, 56 // offsets in struct rtentry
	var route [120]byte
	putSockaddr(route[destination:], nil)
	putSockaddr(route[gateway:], routers[0])
	putSockaddr(route[netmask:], nil)
	binary.NativeEndian.PutUint16(route[flags:], syscall.RTF_UP|syscall.RTF_GATEWAY)
	if err := socketIoctl(syscall.SIOCADDRT, unsafe.Pointer(&route)); err != nil && err != syscall.EEXIST {
		return fmt.Errorf("set the gateway of %s: %w", name, err)
	}
	return nil
}

// removeAddress removes the IPv4 address from the named interface.
func removeAddress(name string) error {
	if err := addressIoctl(syscall.SIOCSIFADDR, name, nil); err != nil {
		return fmt.Errorf("remove the address of %s: %w", name, err)
	}
	return nil
}
