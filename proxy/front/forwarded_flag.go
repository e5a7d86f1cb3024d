package front

import (
	"fmt"
	"net/http"
	"net/netip"
	"strings"
)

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
