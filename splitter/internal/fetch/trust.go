package fetch

import (
	"errors"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"syscall"

	"weir/splitter/internal/live"
)

// public are the fields of the link that other servers get as well: some of them want the same player all the way.
var publicHeaders = []string{"User-Agent", "Referer"}

// trusts reports whether the link's secrets may go where a URL leads: to its host, on any port, but not in the clear if they were
// not.
func (w *Client) isTrusted(u *url.URL) bool {
	return strings.EqualFold(u.Hostname(), w.Link.URL.Hostname()) && (u.Scheme == "https" || w.Link.URL.Scheme == "http")
}

// introduce adds what the link's server is to be told. Other servers, to which lists and redirects lead, get what is public.
func (w *Client) addCredentials(req *http.Request) {
	trusted := w.isTrusted(req.URL)
	if user := w.Link.URL.User; trusted && user != nil { // lists may name the server anew, without the user
		password, _ := user.Password()
		req.SetBasicAuth(user.Username(), password)
	}
	for name, values := range w.Link.Header {
		if !trusted && !slices.Contains(publicHeaders, name) {
			continue
		}
		if req.Header[name] = slices.Clone(values); name == "Host" {
			req.Host = values[0]
		}
	}
}

// redirected is told of each redirect. Most fields of the request before have been copied.
func (w *Client) checkRedirect(req *http.Request, before []*http.Request) error {
	if len(before) > maxRedirects {
		return errors.New("redirects lead to redirects")
	}
	if w.isTrusted(req.URL) {
		return nil
	}
	req.Header.Del("Authorization")
	if w.Link.Header.Get("Referer") == "" {
		req.Header.Del("Referer") // it is the URL before, which may hold a password
	}
	for name := range w.Link.Header {
		if !slices.Contains(publicHeaders, name) {
			req.Header.Del(name)
		}
	}
	return nil
}

// control is that of a net.Dialer: it sees the address that a name has become.
func (w *Client) checkDial(_, address string, _ syscall.RawConn) error {
	to, err := netip.ParseAddrPort(address)
	if err != nil {
		return err
	}
	return checkDestination(addrOf(w.Link.RemoteAddr()), addrOf(w.Link.LocalAddr()), to.Addr())
}

// addrOf is zero for what has no address.
func addrOf(a net.Addr) netip.Addr {
	if tcp, ok := a.(*net.TCPAddr); ok {
		return tcp.AddrPort().Addr()
	}
	return netip.Addr{}
}

// mayLead is an error if an origin must not lead the edge to an address. What listens at loopback and link-local addresses often
// trusts whoever can reach it, such as the metadata service of a cloud. here is the edge's own address on the way to the origin.
func checkDestination(origin, here, to netip.Addr) error {
	origin, here, to = origin.Unmap(), here.Unmap(), to.Unmap()
	switch {
	case origin.IsLoopback() || origin.IsValid() && origin == here:
		return nil
	case to.IsLoopback() || to.IsUnspecified():
		return live.BadSourcef("it leads to %s on this machine, which only an origin on this machine may", to)
	case to.IsLinkLocalUnicast() && !origin.IsLinkLocalUnicast():
		return live.BadSourcef("it leads to the link-local address %s, which only an origin with such an address may", to)
	}
	return nil
}
