package purge

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"weir/cache/keys"
	"weir/proxy"
)

const (
	maxURLs = 1000 // per request
	maxTag  = 256  // bytes
)

// A Request is the body of POST /api/v1/cache/purge. URLs and the prefix are paths, or HTTP(S) URLs whose scheme and
// host are ignored.
type Request struct {
	URL    string   `json:"url,omitempty"`
	URLs   []string `json:"urls,omitempty"`
	Prefix string   `json:"prefix,omitempty"`
	Tag    string   `json:"tag,omitempty"`
	Soft   bool     `json:"soft,omitempty"`
}

// Orders validates the request and converts it to purge orders.
func (c Request) Orders() ([]Order, error) {
	if c.URL != "" {
		c.URLs = append(slices.Clip(c.URLs), c.URL)
	}
	kinds := 0
	for _, given := range []bool{len(c.URLs) > 0, c.Prefix != "", c.Tag != ""} {
		if given {
			kinds++
		}
	}
	switch {
	case kinds != 1:
		return nil, errors.New("specify exactly one of url, urls, prefix and tag")
	case len(c.URLs) > maxURLs:
		return nil, fmt.Errorf("a request can purge at most %d URLs", maxURLs)
	case len(c.Tag) > maxTag || strings.ContainsFunc(c.Tag, isTagSeparator):
		return nil, fmt.Errorf("a tag has at most %d bytes, and no spaces, commas or control characters", maxTag)
	case c.Tag != "":
		return []Order{{Tag: c.Tag, Soft: c.Soft}}, nil
	case c.Prefix != "":
		prefix, err := ParsePrefix(c.Prefix)
		return []Order{{Prefix: prefix, Soft: c.Soft}}, err
	}
	var all []Order
	for _, u := range c.URLs {
		t, err := parseTarget(u)
		if err != nil {
			return nil, err
		}
		all = append(all, Order{URL: t.String(), Soft: c.Soft})
	}
	return all, nil
}

// isTagSeparator reports whether r cannot be part of a tag.
func isTagSeparator(r rune) bool { return r <= ' ' || r == ',' || r == 0x7f }

// ParsePrefix returns the path of a prefix as it is escaped in keys.
func ParsePrefix(s string) (string, error) {
	t, err := parseTarget(s)
	if err == nil && t.Query != "" {
		err = fmt.Errorf("%.200q: a prefix must be a path with no query", s)
	}
	return t.String(), err
}

// parseTarget parses a path or URL, and normalizes the path like that of a viewer's request.
func parseTarget(s string) (keys.RequestTarget, error) {
	u, err := url.Parse(s)
	if err != nil || u.Opaque != "" || u.Host == "" && !strings.HasPrefix(u.Path, "/") {
		return keys.RequestTarget{}, fmt.Errorf("%.200q is neither a path, which begins with /, nor a URL", s)
	}
	if u.Scheme != "" && u.Scheme != "http" && u.Scheme != "https" {
		return keys.RequestTarget{}, fmt.Errorf("%.200q: only http or https URLs are cached", s)
	}
	path, err := proxy.CleanHTTPPath(u.EscapedPath())
	if err != nil {
		return keys.RequestTarget{}, fmt.Errorf("%.200q: invalid path; the edge rejects requests for it", s)
	}
	return keys.RequestTarget{Path: path, Query: u.RawQuery}, nil
}
