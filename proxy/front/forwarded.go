package front

import (
	"fmt"
	"net/http"
	"net/netip"
	"strings"
)

// The fields in which proxies say for whom they ask. Each leaves the other as the
// viewer sent it.
const (
	xForwardedFor = "X-Forwarded-For"
	forwarded     = "Forwarded"
)

// viewerOf says who sends a request that came on a connection from an address:
// whom a proxy that may say so says. fields returns all values of a field, with
// commas between them.
func (f *Front) clientAddr(remote netip.AddrPort, headers func(name string) string) netip.AddrPort {
	if !f.cfg.Forwarded.contains(remote.Addr()) {
		return remote
	}
	name := f.cfg.forwardedHeader(remote.Addr())
	if name == "" && headers(xForwardedFor) == "" {
		name = forwarded
	}
	return f.addrFromHeader(name, remote, headers)
}

// otherwise is who the viewer would be by Forwarded where X-Forwarded-For has said who they
// are, and nobody knows which of them the proxy has written; nil if that is the same, or
// says nothing.
func (f *Front) alternateAddr(remote netip.AddrPort, headers func(name string) string) *netip.Addr {
	if !f.cfg.Forwarded.contains(remote.Addr()) || f.cfg.forwardedHeader(remote.Addr()) != "" || headers(xForwardedFor) == "" || headers(forwarded) == "" {
		return nil
	}
	other := f.addrFromHeader(forwarded, remote, headers).Addr()
	if other == remote.Addr() || other == f.clientAddr(remote, headers).Addr() {
		return nil
	}
	return &other
}

// saidIn reads one of the fields; X-Forwarded-For if no name is given.
func (f *Front) addrFromHeader(name string, remote netip.AddrPort, headers func(name string) string) netip.AddrPort {
	if name == forwarded {
		return f.firstUntrustedHop(remote, headers(forwarded), parseForwardedHop)
	}
	return f.firstUntrustedHop(remote, headers(xForwardedFor), parseXFFHop)
}

// walk goes back through the hops, each of which was told by the next one, as far
// as that is to be believed: what viewers say of themselves comes first, and is
// never reached.
func (f *Front) firstUntrustedHop(remote netip.AddrPort, chain string, read func(string) (netip.Addr, bool)) netip.AddrPort {
	last := remote
	for more := chain != ""; more; {
		i := strings.LastIndexByte(chain, ',')
		hop := chain[i+1:]
		more = i > 0
		chain = chain[:max(i, 0)]
		a, ok := read(strings.Trim(hop, " \t"))
		if !ok {
			return last
		}
		last = netip.AddrPortFrom(a.Unmap().WithZone(""), 0)
		if !f.cfg.Forwarded.contains(last.Addr()) {
			return last
		}
	}
	return last
}

// hopOfXFF reads one element of X-Forwarded-For: an address, with some proxies and
// a port.
func parseXFFHop(s string) (netip.Addr, bool) {
	if a, err := netip.ParseAddr(strings.Trim(s, "[]")); err == nil {
		return a, true
	}
	ap, err := netip.ParseAddrPort(s)
	return ap.Addr(), err == nil
}

// hopOfForwarded reads one element of Forwarded (RFC 7239 §4): for=192.0.2.1,
// for="[2001:db8::9]:4711"; "unknown" and names that hide are nobody. Commas in
// quotes are cut, and then it is nobody as well.
func parseForwardedHop(s string) (netip.Addr, bool) {
	for pair := range strings.SplitSeq(s, ";") {
		name, value, _ := strings.Cut(strings.Trim(pair, " \t"), "=")
		if strings.EqualFold(name, "for") {
			return parseXFFHop(strings.Trim(value, `"`))
		}
	}
	return netip.Addr{}, false
}

// A Writer is a proxy of Options.Forwarded of which it is known in which field it says
// who the viewer is: whatever comes in the other is the viewer's own.
type ForwardingProxy struct {
	From  netip.Prefix
	Field string // X-Forwarded-For or Forwarded
}

// written is the field that the proxy at an address writes, "" if none is named. The
// narrowest prefix counts.
func (o *Options) forwardedHeader(a netip.Addr) (header string) {
	bits := -1
	for _, w := range o.Writers {
		if w.From.Contains(a) && w.From.Bits() > bits {
			header, bits = w.Field, w.From.Bits()
		}
	}
	return header
}

// A forwardedFlag collects Options.Forwarded and what their Writers are: prefixes as
// Prefixes has them, behind each, if it is known, "#" and the field that it writes. It points at nothing else,
// since a reload compares flags by all that they hold.
type forwardedFlag struct {
	proxies *Prefixes
	headers *[]ForwardingProxy
}

// Set implements flag.Value.
func (f forwardedFlag) Set(s string) error {
	for _, word := range strings.FieldsFunc(s, isListSeparator) {
		prefix, header, named := strings.Cut(word, "#")
		var one Prefixes
		if err := one.Set(prefix); err != nil {
			return err
		}
		if len(one) != 1 {
			return fmt.Errorf("%q names no address", word)
		}
		*f.proxies = append(*f.proxies, one...)
		if !named {
			continue
		}
		header = http.CanonicalHeaderKey(header)
		if header != xForwardedFor && header != forwarded {
			return fmt.Errorf("%q: behind # stands forwarded or x-forwarded-for", word)
		}
		*f.headers = append(*f.headers, ForwardingProxy{one[0], header})
	}
	return nil
}

// String implements flag.Value.
func (f forwardedFlag) String() string {
	if f.proxies == nil {
		return ""
	}
	var words []string
	for _, p := range *f.proxies {
		word := p.String()
		for _, w := range *f.headers {
			if w.From == p {
				word = p.String() + "#" + strings.ToLower(w.Field)
			}
		}
		words = append(words, word)
	}
	return strings.Join(words, ",")
}
