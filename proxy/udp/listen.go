package udp

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"strings"

	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"
)

// An Intake is where datagrams are taken in that nobody was asked for: a group, a broadcast address, or one of this
// machine's.
type ListenConfig struct {
	At        netip.AddrPort // with the unspecified address: whatever comes to the port, but for groups
	From      netip.Addr     // the only sender that counts (RFC 4607 for groups); zero: any
	Interface string         // by its name or one of its addresses; "": as the system's routes say
}

// ParseIntake reads the forms that players and other servers have for this, as udp://@239.1.1.1:5004,
// udp://10.0.0.5@232.1.1.1:5004 with the sender, udp://eth1@239.1.1.1:5004 with the interface, and
// udp://239.1.1.1:5004?localaddr=10.0.0.2&sources=10.0.0.5. Other parameters behind "?" are passed over.
func ParseListenURL(rawURL string) (in ListenConfig, err error) {
	_, rest, _ := strings.Cut(rawURL, "://")
	rest, query, _ := strings.Cut(rest, "?")
	where := strings.TrimSuffix(rest, "/")
	before := ""
	if i := strings.LastIndexByte(where, '@'); i >= 0 {
		before, where = where[:i], where[i+1:]
	}
	if in.At, err = parseAt(strings.Replace(where, "%25", "%", 1)); err != nil {
		return in, err
	}
	if zone := in.At.Addr().Zone(); zone != "" { // as in [ff12::1%eth1]:5004
		in.At, in.Interface = netip.AddrPortFrom(in.At.Addr().WithZone(""), in.At.Port()), zone
	}
	if before != "" && !in.name("from", strings.Trim(before, "[]")) {
		in.Interface = before
	}
	values, err := url.ParseQuery(query)
	for name, v := range values {
		if v[0] != "" && !in.name(name, v[0]) {
			return in, fmt.Errorf("%s: must be the address of one sender", name)
		}
	}
	return in, err
}

var errAt = errors.New("must have the address of a group, or none, and a port, as in udp://@239.1.1.1:5004 and udp://@:5004")

func parseAt(where string) (netip.AddrPort, error) {
	if strings.HasPrefix(where, ":") {
		where = "0.0.0.0" + where
	}
	at, err := netip.ParseAddrPort(where)
	if err != nil || at.Port() == 0 {
		return at, errAt
	}
	return at, nil
}

// name sets what a parameter stands for; false if its value makes no sense.
func (in *ListenConfig) name(parameter, value string) bool {
	switch parameter {
	case "from", "source", "sources":
		from, err := netip.ParseAddr(value)
		in.From = from
		return err == nil
	case "interface", "iface", "ifname", "localaddr":
		in.Interface = value
	}
	return true
}

// URL returns what ParseIntake reads the same from, without a user.
func (in ListenConfig) URL(scheme string) *url.URL {
	query := url.Values{}
	if in.From.IsValid() {
		query.Set("from", in.From.String())
	}
	if in.Interface != "" {
		query.Set("interface", in.Interface)
	}
	return &url.URL{Scheme: scheme, Host: in.At.String(), RawQuery: query.Encode()}
}

// receiveBuffer is asked for each intake, in bytes: half a second of 40 Mbit/s.
const receiveBuffer = 2 << 20

// Listen joins the group, if it is one, until the connection is closed. Others on this machine may listen to the same.
func (in ListenConfig) Listen() (*net.UDPConn, error) {
	c, err := in.bind()
	if err != nil {
		return nil, fmt.Errorf("listen on %s: %w", in.At, err)
	}
	SetReceiveBuffer(c, receiveBuffer)
	if !in.At.Addr().IsMulticast() {
		return c, nil
	}
	if err := in.join(c); err != nil {
		c.Close() //nolint:errcheck // nothing came
		return nil, fmt.Errorf("join %s: %w", in.At.Addr(), err)
	}
	return c, nil
}

func (in ListenConfig) join(c *net.UDPConn) error {
	on, err := findInterface(in.Interface)
	if err != nil {
		return err
	}
	group, from := &net.UDPAddr{IP: in.At.Addr().AsSlice()}, &net.UDPAddr{IP: in.From.AsSlice()}
	member := interface {
		JoinGroup(*net.Interface, net.Addr) error
		JoinSourceSpecificGroup(*net.Interface, net.Addr, net.Addr) error
	}(ipv4.NewPacketConn(c))
	if in.At.Addr().Is6() {
		member = ipv6.NewPacketConn(c)
	}
	if in.From.IsValid() {
		err = member.JoinSourceSpecificGroup(on, group, from)
	} else {
		err = member.JoinGroup(on, group)
	}
	if err != nil && on == nil {
		err = fmt.Errorf("%w (no route leads there: name an interface, as in #interface=eth1)", err)
	}
	return err
}

// findInterface returns that of a name or an address, nil for "".
func findInterface(name string) (*net.Interface, error) {
	if name == "" {
		return nil, nil
	}
	addr, err := netip.ParseAddr(name)
	if err != nil {
		on, err := net.InterfaceByName(name)
		if err != nil {
			err = fmt.Errorf("interface %s: %w", name, err)
		}
		return on, err
	}
	all, err := net.Interfaces()
	for _, on := range all {
		addrs, _ := on.Addrs() // one that has just gone has none
		for _, a := range addrs {
			if n, ok := a.(*net.IPNet); ok && n.IP.Equal(addr.AsSlice()) {
				return &on, nil
			}
		}
	}
	if err == nil {
		err = fmt.Errorf("no interface has the address %s", name)
	}
	return nil, err
}
