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
func (o *Options) written(a netip.Addr) (field string) {
	bits := -1
	for _, w := range o.Writers {
		if w.From.Contains(a) && w.From.Bits() > bits {
			field, bits = w.Field, w.From.Bits()
		}
	}
	return field
}

// A forwardedFlag collects Options.Forwarded and what their Writers are: prefixes as
// Prefixes has them, behind each, if it is known, "#" and the field that it writes. It points at nothing else,
// since a reload compares flags by all that they hold.
type forwardedFlag struct {
	proxies *Prefixes
	writers *[]ForwardingProxy
}

// Set implements flag.Value.
func (f forwardedFlag) Set(s string) error {
	for _, word := range strings.FieldsFunc(s, between) {
		prefix, field, named := strings.Cut(word, "#")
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
		field = http.CanonicalHeaderKey(field)
		if field != xForwardedFor && field != forwarded {
			return fmt.Errorf("%q: behind # stands forwarded or x-forwarded-for", word)
		}
		*f.writers = append(*f.writers, ForwardingProxy{one[0], field})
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
		for _, w := range *f.writers {
			if w.From == p {
				word = p.String() + "#" + strings.ToLower(w.Field)
			}
		}
		words = append(words, word)
	}
	return strings.Join(words, ",")
}
