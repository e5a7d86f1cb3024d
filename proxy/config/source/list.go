package source

import (
	"fmt"
	"net/netip"
)

// A List is what the channels of one M3U list have in common.
type List struct {
	Path     string     // the folder that holds the channels
	Channels []string   // their paths, in the order of the list
	MaxPulls int        // how many may be pulled at once; 0 means no limit
	Server   netip.Addr // where the list was fetched from; zero for a local file, which is trusted

	Numbers map[string]string // of the channels that have one, by path
	Guides  []string          // URLs of the XMLTV guides that viewers may know
}

// CheckReferral prevents server-side request forgery. The server at from may direct the edge to a loopback or
// link-local address only if it has such an address itself, because services there trust any client.
func CheckReferral(from, to netip.Addr) error {
	from, to = from.Unmap(), to.WithZone("").Unmap()
	switch {
	case (to.IsLoopback() || to.IsUnspecified()) && !from.IsLoopback():
		return fmt.Errorf("the source refers to the loopback address %s, which is allowed only for a local origin", to)
	case to.IsLinkLocalUnicast() && !from.IsLinkLocalUnicast():
		return fmt.Errorf(
			"the source refers to the link-local address %s, which is allowed only for a link-local origin", to)
	}
	return nil
}

// CheckDial is CheckReferral for the address that a net.Dialer passes to its Control function, after DNS resolution.
func CheckDial(from netip.Addr, address string) error {
	to, err := netip.ParseAddrPort(address)
	if err != nil {
		return err
	}
	return CheckReferral(from, to.Addr())
}
