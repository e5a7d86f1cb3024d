package udp

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"runtime"
	"strings"

	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"
)

// A ListenConfig describes where to receive a stream that is pushed over UDP: a multicast group, a broadcast address or
// a local address.
type ListenConfig struct {
	At        netip.AddrPort // the unspecified address receives unicast and broadcast on the port
	From      netip.Addr     // the only accepted source (RFC 4607 for groups); zero accepts any
	Interface string         // interface name or address; empty uses the routing table
}

// ParseListenURL parses the UDP URLs of VLC, ffmpeg and other servers, and ignores unknown query parameters:
//
//	udp://@239.1.1.1:5004
//	udp://10.0.0.5@232.1.1.1:5004 (source)
//	udp://eth1@239.1.1.1:5004 (interface)
//	udp://239.1.1.1:5004?localaddr=10.0.0.2&sources=10.0.0.5
func ParseListenURL(rawURL string) (lc ListenConfig, err error) {
	_, rest, _ := strings.Cut(rawURL, "://")
	rest, query, _ := strings.Cut(rest, "?")
	addr := strings.TrimSuffix(rest, "/")
	before := ""
	if i := strings.LastIndexByte(addr, '@'); i >= 0 {
		before, addr = addr[:i], addr[i+1:]
	}
	if lc.At, err = parseListenAddr(strings.Replace(addr, "%25", "%", 1)); err != nil {
		return lc, err
	}
	if zone := lc.At.Addr().Zone(); zone != "" { // as in [ff12::1%eth1]:5004
		lc.At, lc.Interface = netip.AddrPortFrom(lc.At.Addr().WithZone(""), lc.At.Port()), zone
	}
	if before != "" && !lc.setParameter("from", strings.Trim(before, "[]")) {
		lc.Interface = before
	}
	values, err := url.ParseQuery(query)
	for name, v := range values {
		if v[0] != "" && !lc.setParameter(name, v[0]) {
			return lc, fmt.Errorf("%s: must be a single source IP address", name)
		}
	}
	return lc, err
}

var errListenAddr = errors.New(
	"needs a port and an optional group, as in udp://@239.1.1.1:5004 or udp://@:5004")

func parseListenAddr(addr string) (netip.AddrPort, error) {
	if strings.HasPrefix(addr, ":") {
		addr = "0.0.0.0" + addr
	}
	at, err := netip.ParseAddrPort(addr)
	if err != nil || at.Port() == 0 {
		return at, errListenAddr
	}
	return at, nil
}

// setParameter applies a query parameter, and reports whether its value is valid.
func (lc *ListenConfig) setParameter(parameter, value string) bool {
	switch parameter {
	case "from", "source", "sources":
		from, err := netip.ParseAddr(value)
		lc.From = from
		return err == nil
	case "interface", "iface", "ifname", "localaddr":
		lc.Interface = value
	}
	return true
}

// URL returns a URL without userinfo that ParseListenURL parses back to lc.
func (lc ListenConfig) URL(scheme string) *url.URL {
	query := url.Values{}
	if lc.From.IsValid() {
		query.Set("from", lc.From.String())
	}
	if lc.Interface != "" {
		query.Set("interface", lc.Interface)
	}
	return &url.URL{Scheme: scheme, Host: lc.At.String(), RawQuery: query.Encode()}
}

// receiveBuffer is the requested socket buffer in bytes: about half a second at 40 Mbit/s.
const receiveBuffer = 2 << 20

// Listen opens the socket and, for a multicast address, joins the group until the socket is closed. Other sockets on
// this host may listen on the same address.
func (lc ListenConfig) Listen() (*net.UDPConn, error) {
	c, err := lc.bind()
	if err != nil {
		return nil, fmt.Errorf("listen on %s: %w", lc.At, err)
	}
	SetReceiveBuffer(c, receiveBuffer)
	if !lc.At.Addr().IsMulticast() {
		return c, nil
	}
	if err := lc.join(c); err != nil {
		c.Close() //nolint:errcheck // unused
		return nil, fmt.Errorf("join %s: %w", lc.At.Addr(), err)
	}
	return c, nil
}

func (lc ListenConfig) join(c *net.UDPConn) error {
	if lc.From.IsValid() && runtime.GOOS == "windows" {
		return errors.New("source-specific multicast is not supported on Windows; leave out the sender's address")
	}
	iface, err := findInterface(lc.Interface)
	if err != nil {
		return err
	}
	group, from := &net.UDPAddr{IP: lc.At.Addr().AsSlice()}, &net.UDPAddr{IP: lc.From.AsSlice()}
	member := interface {
		JoinGroup(*net.Interface, net.Addr) error
		JoinSourceSpecificGroup(*net.Interface, net.Addr, net.Addr) error
	}(ipv4.NewPacketConn(c))
	if lc.At.Addr().Is6() {
		member = ipv6.NewPacketConn(c)
	}
	if lc.From.IsValid() {
		err = member.JoinSourceSpecificGroup(iface, group, from)
	} else {
		err = member.JoinGroup(iface, group)
	}
	if err != nil && iface == nil {
		err = fmt.Errorf("%w (no multicast route; name an interface, as in #interface=eth1)", err)
	}
	return err
}

// findInterface returns the network interface with the given name or address, or nil if name is empty.
func findInterface(name string) (*net.Interface, error) {
	if name == "" {
		return nil, nil
	}
	addr, err := netip.ParseAddr(name)
	if err != nil {
		iface, err := net.InterfaceByName(name)
		if err != nil {
			err = fmt.Errorf("interface %s: %w", name, err)
		}
		return iface, err
	}
	all, err := net.Interfaces()
	for _, iface := range all {
		addrs, _ := iface.Addrs() // an interface that has just been removed has no addresses
		for _, a := range addrs {
			if n, ok := a.(*net.IPNet); ok && n.IP.Equal(addr.AsSlice()) {
				return &iface, nil
			}
		}
	}
	if err == nil {
		err = fmt.Errorf("no interface has the address %s", name)
	}
	return nil, err
}
