package tools

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net/netip"
	"net/url"
	"os"
	"path"
	"strings"
	"time"

	"weir/admission"
	"weir/cmd/weir/internal/cli"
	"weir/proxy"
	"weir/proxy/textfile"
)

// defaultValidity is the default lifetime of a token. It exceeds a movie with pauses, because players request segments
// until the end.
const defaultValidity = 6 * time.Hour

// signOptions holds the flags of weir sign.
type signOptions struct {
	keys, kid string
	validity  time.Duration
	claim     admission.Claim
	addr      string
	url       string
}

// SignCommand runs weir sign, which creates a token for a signed URL. It works offline, from the edges' key file.
func SignCommand(_ context.Context, in cli.Invocation) error {
	s, err := parseSignOptions(in)
	if err != nil {
		return err
	}
	keys, err := textfile.ReadFile(s.keys, textfile.SmallLimit)
	if errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("-keys: %w: a key is a line with a name and at least 32 characters, such as \"k1 $(openssl rand -hex 32)\"", err)
	}
	if err != nil {
		return fmt.Errorf("-keys: %w", err)
	}
	token, err := admission.Sign(keys, s.kid, s.claim)
	if err != nil {
		return fmt.Errorf("sign with %s: %w", s.keys, err)
	}
	if s.url != "" {
		token, err = s.signedURL(token)
	}
	if err == nil {
		fmt.Fprintln(in.Stdout, token)
	}
	return err
}

func parseSignOptions(in cli.Invocation) (*signOptions, error) {
	s := &signOptions{}
	fs := flag.NewFlagSet("weir sign", flag.ContinueOnError)
	fs.StringVar(&s.keys, "keys", "", "`file` of keys, that of the nodes' -admission.keys")
	fs.StringVar(&s.keys, "admission.keys", "", "the same `file`, as the nodes' environment and -config name it")
	fs.StringVar(&s.kid, "key", "", "`name` of the key to sign with; the first in the file if none is given")
	fs.StringVar(&s.claim.Path, "path", "", "what may be watched: this `path` and all below it; of HLS and DASH the folder, as playlist and segments lie in it; not percent-encoded")
	fs.DurationVar(&s.validity, "for", defaultValidity, "how long; players ask for segments until the end, so less than what is watched takes cuts it off")
	fs.StringVar(&s.addr, "addr", "", "address or `prefix` that viewers must come from, as 10.0.0.0/8; phones change theirs on the way")
	fs.StringVar(&s.claim.Class, "class", "", "`class` of the viewers, one of -admission.class")
	fs.IntVar(&s.claim.Max, "max", 0, "how many viewers may use it at once; 0 for no limit")
	fs.StringVar(&s.claim.Subject, "subject", "", "`name` of the viewers, of whom -max and -admission.per-subject count all tokens together")
	fs.StringVar(&s.url, "url", "", "`URL` to which the token is to be added; without it the token is printed alone")
	err := cli.ParseCommand(fs, in, "[flags] -keys FILE -path PATH",
		"Makes a token with which viewers may watch, by nodes that have the same keys. It stands in a URL as ?token=.")
	if err != nil {
		return nil, err
	}
	if fs.NArg() > 0 {
		return nil, fmt.Errorf("%q is one too many: URLs are given with -url (%w)", fs.Arg(0), cli.ErrUsage)
	}
	if err := s.validate(); err != nil {
		return nil, fmt.Errorf("%w (%w)", err, cli.ErrUsage)
	}
	return s, nil
}

// validate checks the flags and completes the claim.
func (s *signOptions) validate() (err error) {
	switch {
	case s.keys == "":
		return errors.New("say -keys: the file of keys that the nodes have")
	case s.claim.Path == "":
		return fmt.Errorf("say -path: what may be watched, with all below it%s", s.pathHint())
	case s.validity < time.Second:
		return fmt.Errorf("-for %v: must be at least 1s", s.validity)
	}
	s.claim.Until = time.Now().Add(s.validity)
	if s.addr != "" {
		if s.claim.Addr, err = parseAddrOrPrefix(s.addr); err != nil {
			return err
		}
	}
	return nil
}

// pathHint suggests a value of -path for the URL.
func (s *signOptions) pathHint() string {
	if u, err := url.Parse(s.url); err == nil && strings.HasPrefix(u.Path, "/") {
		return fmt.Sprintf(", such as %s", path.Dir(u.Path))
	}
	return ", such as /vod/film"
}

// parseAddrOrPrefix parses a CIDR prefix, or an address as a single-host prefix.
func parseAddrOrPrefix(s string) (netip.Prefix, error) {
	if a, err := netip.ParseAddr(s); err == nil {
		return netip.PrefixFrom(a, a.BitLen()), nil
	}
	p, err := netip.ParsePrefix(s)
	if err != nil {
		return p, fmt.Errorf("-addr %q is neither an address nor a prefix like 10.0.0.0/8", s)
	}
	return p, nil
}

// signedURL adds the token to -url, which must be a URL that the token grants.
func (s *signOptions) signedURL(token string) (string, error) {
	u, err := url.Parse(s.url)
	if err != nil || u.Opaque != "" || !strings.HasPrefix(u.Path, "/") {
		return "", fmt.Errorf("-url %q has no path: give all of it, as http://edge:8080/vod/film/master.m3u8 (%w)", s.url, cli.ErrUsage)
	}
	p, err := proxy.CleanHTTPPath(u.EscapedPath())
	if err != nil {
		return "", fmt.Errorf("-url: %w: nodes refuse it", err)
	}
	if below := strings.TrimSuffix(s.claim.Path, "/") + "/"; p != s.claim.Path && !strings.HasPrefix(p, below) {
		return "", fmt.Errorf("-url: %s is not below -path %s: the token would not be good for it (%w)", p, s.claim.Path, cli.ErrUsage)
	}
	for pair := range strings.SplitSeq(u.RawQuery, "&") {
		if name, _, _ := strings.Cut(pair, "="); name == "token" || name == "jwt" {
			return "", fmt.Errorf("-url has a token already: nodes refuse two (%w)", cli.ErrUsage)
		}
	}
	if u.RawQuery != "" {
		u.RawQuery += "&"
	}
	u.RawQuery += "token=" + token
	return u.String(), nil
}
