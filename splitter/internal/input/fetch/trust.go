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

	"weir/proxy/config/source"
	"weir/splitter/internal/live"
)

// publicHeaders are the only configured origin headers that are also sent to untrusted hosts. Some CDNs require the
// same values on every request.
var publicHeaders = []string{"User-Agent", "Referer"}

// isTrusted reports whether the source's credentials may be sent to u. That requires the same host as the source's URL,
// on any port, and no downgrade from HTTPS to HTTP.
func (hc *SourceHTTPClient) isTrusted(u *url.URL) bool {
	return strings.EqualFold(u.Hostname(), hc.Link.URL.Hostname()) &&
		(u.Scheme == "https" || hc.Link.URL.Scheme == "http")
}

// addCredentials adds the source's configured credentials and headers to req. An untrusted host gets only
// publicHeaders.
func (hc *SourceHTTPClient) addCredentials(req *http.Request) {
	hc.entry.addHeaders(req)
	trusted := hc.isTrusted(req.URL)
	if user := hc.Link.URL.User; trusted && user != nil { // playlists may name the same host without the user
		password, _ := user.Password()
		req.SetBasicAuth(user.Username(), password)
	}
	for name, values := range hc.Link.Header {
		if !trusted && !slices.Contains(publicHeaders, name) {
			continue
		}
		if req.Header[name] = slices.Clone(values); name == "Host" {
			req.Host = values[0]
		}
	}
}

// checkRedirect is the client's CheckRedirect. It removes the credentials that net/http has copied to an untrusted
// host.
func (hc *SourceHTTPClient) checkRedirect(req *http.Request, before []*http.Request) error {
	if len(before) > maxRedirects {
		return errors.New("too many redirects")
	}
	for name := range hc.entry.header {
		if !hc.entry.allows(name, req.URL) && hc.Link.Header[name] == nil {
			req.Header.Del(name)
		}
	}
	if hc.isTrusted(req.URL) {
		return nil
	}
	req.Header.Del("Authorization")
	if hc.Link.Header.Get("Referer") == "" && hc.entry.header["Referer"] == "" {
		req.Header.Del("Referer") // it holds the previous URL, possibly with a password
	}
	for name := range hc.Link.Header {
		if !slices.Contains(publicHeaders, name) {
			req.Header.Del(name)
		}
	}
	return nil
}

// checkDial is the dialer's Control function, so it checks the address after DNS resolution.
func (hc *SourceHTTPClient) checkDial(_, address string, _ syscall.RawConn) error {
	to, err := netip.ParseAddrPort(address)
	if err != nil {
		return err
	}
	if hc.Link.ListServer.IsValid() {
		return checkReferral(hc.Link.ListServer, to.Addr())
	}
	return checkDestination(addrOf(hc.Link.RemoteAddr()), addrOf(hc.Link.LocalAddr()), to.Addr())
}

// addrOf returns the IP address of a TCP address, or the zero value.
func addrOf(a net.Addr) netip.Addr {
	if tcp, ok := a.(*net.TCPAddr); ok {
		return tcp.AddrPort().Addr()
	}
	return netip.Addr{}
}

// checkDestination returns an error if origin must not direct the edge to an address. An origin on the edge's own host
// may name any. here is the edge's local address on its connection to the origin.
func checkDestination(origin, here, to netip.Addr) error {
	if origin = origin.Unmap(); origin.IsLoopback() || origin.IsValid() && origin == here.Unmap() {
		return nil
	}
	return checkReferral(origin, to)
}

func checkReferral(from, to netip.Addr) error {
	if err := source.CheckReferral(from, to); err != nil {
		return live.BadSourcef("%w", err)
	}
	return nil
}
