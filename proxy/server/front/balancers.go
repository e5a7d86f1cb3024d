package front

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// A ProxiedListener is a listener at which the load balancers in From must send a PROXY protocol header.
type ProxiedListener struct {
	From netip.Prefix
	Name string // of the listener's flag
}

// A proxyProtocolFlag parses -proxy-protocol: IP prefixes, each optionally followed by "#" and listeners, as in
// 10.0.0.5#rtsp,rtmp. Like a trustedProxiesFlag, it points at single fields of Options.
type proxyProtocolFlag struct {
	anywhere *Prefixes
	named    *[]ProxiedListener
}

// Set implements flag.Value.
func (f proxyProtocolFlag) Set(s string) error {
	var from Prefixes // of the previous word, if that has named a listener
	for _, word := range strings.FieldsFunc(s, isListSeparator) {
		prefix, name, isNamed := strings.Cut(word, "#")
		if from != nil && !strings.ContainsAny(word, ".:#") {
			*f.named = append(*f.named, ProxiedListener{from[0], word})
			continue
		}
		var one Prefixes
		if err := one.Set(prefix); err != nil {
			return err
		}
		switch {
		case len(one) == 0:
			return fmt.Errorf("%q has no address before #", word)
		case isNamed:
			from = one
			*f.named = append(*f.named, ProxiedListener{one[0], name})
		default:
			from = nil
			*f.anywhere = append(*f.anywhere, one...)
		}
	}
	return nil
}

// String implements flag.Value.
func (f proxyProtocolFlag) String() string {
	if f.anywhere == nil {
		return ""
	}
	words := strings.Fields(f.anywhere.String())
	for _, l := range *f.named {
		words = append(words, l.From.String()+"#"+l.Name)
	}
	return strings.Join(words, ",")
}

func (o *Options) validateProxiedListeners() error {
	names := []string{"http", "https", "rtsp", "rtsps"}
	for _, p := range o.Protocols {
		if !p.UDP || p.AlsoTCP {
			names = append(names, p.Name)
		}
	}
	var errs []error
	for _, l := range o.ProxiedListeners {
		if !slices.Contains(names, l.Name) {
			errs = append(errs, fmt.Errorf("-proxy-protocol %s#%s: the listeners after # must be among %s", l.From,
				l.Name, strings.Join(names, ", ")))
		}
	}
	return errors.Join(errs...)
}

// Balancers returns all addresses of -proxy-protocol.
func (o *Options) Balancers() []netip.Prefix {
	all := slices.Clone(o.ProxyProtocol)
	for _, l := range o.ProxiedListeners {
		all = append(all, l.From)
	}
	return all
}

// A proxyPolicy says which sources send a PROXY header to one listener. The first list with an address applies.
type proxyPolicy struct{ required, forbidden, optional Prefixes }

func (o *Options) proxyPolicy(listener string) proxyPolicy {
	p := proxyPolicy{optional: o.ProxyProtocol}
	for _, l := range o.ProxiedListeners {
		if l.Name == listener {
			p.required = append(p.required, l.From)
		} else {
			p.forbidden = append(p.forbidden, l.From)
		}
	}
	return p
}

func (p proxyPolicy) isEnabled() bool { return len(p.required)+len(p.optional) > 0 }

// trusts reports whether a header from a is read.
func (p proxyPolicy) trusts(a netip.Addr) bool {
	return p.required.contains(a) || (p.optional.contains(a) && !p.forbidden.contains(a))
}
